package compat_test

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

const jsonType = "Content-Type: application/json"

// continueLogs runs a single node, reads every log, appends to it, and does so again after a restart, unless [isBrief].
func continueLogs(t *testing.T, data compat.Data) {
	t.Helper()
	starts := 2
	if isBrief(t, data) {
		starts = 1
	}
	for range starts {
		s := serve(t, data)
		useData(t, s, data)
		s.stop()
	}
	after := verify(t, data.Bucket)
	require.Equal(t, after.Chains, after.Sealed)
}

// useData requires that the server has exactly the logs, topics and groups of data. It goes on
// with their producers, cursors and offsets, and notes the changes in data.
func useData(t *testing.T, s server, data compat.Data) {
	t.Helper()
	if data.Level >= 5 && !data.Stateless {
		continueTransactions(t, s, data)
	}
	if data.Kafka.Topics != nil {
		useKafka(t, s, data.Kafka)
	}
	client, logs := s.dial(t), data.Logs
	if data.Level >= 6 {
		requireTrash(t, client, data.Trash)
	}
	var want, got []string
	for info, err := range client.Logs(t.Context(), "") {
		require.NoError(t, err)
		topic, _, _ := strings.Cut(info.Name, "~")
		if !slices.ContainsFunc(data.Kafka.Topics, func(x compat.Topic) bool { return x.Name == topic }) {
			got = append(got, info.Name)
		}
	}
	for i := range logs {
		l := &logs[i]
		want = append(want, l.Name)
		log, err := client.Log(t.Context(), l.Name)
		require.NoError(t, err)
		requireLog(t, log, l)
		if l.Stream != nil {
			continueStream(t, s, log, l)
		} else {
			appendEntries(t, log, l)
		}
		for i, c := range l.Cursors {
			if c.Hold {
				require.ErrorAs(t, log.Trim(t.Context(), c.Next+1), new(*wpd.HeldError))
				continue
			}
			l.Cursors[i] = commitCursor(t, log, c.Name, c.Next+1)
			require.Greater(t, l.Cursors[i].Epoch, c.Epoch, "the cursor's earlier reader is fenced")
		}
		requireLog(t, log, l)
	}
	require.Equal(t, want, got, "a deleted log stays deleted")
}

func requireLog(t *testing.T, log *wpd.Log, want *compat.Log) {
	t.Helper()
	if want.Stream != nil { // the release told the content type and the time to live only over HTTP
		want.Config.ContentType = want.Stream.Headers["Content-Type"]
		if seconds := want.Stream.Headers["Stream-TTL"]; seconds != "" {
			var err error
			want.Config.TTL, err = time.ParseDuration(seconds + "s")
			require.NoError(t, err)
		}
	}
	got := &compat.Log{Producers: map[string]uint64{}, Stream: want.Stream, Term: want.Term, Skipped: want.Skipped, Atomic: want.Atomic} // going on checks those
	got.Entries = readAround(t, log, unreadable(want))
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	got.Name, got.ID, got.Config, got.First = info.Name, info.ID, info.Config, info.First
	got.Holds, got.ForkOf, got.ForkAt = append(got.Holds, info.Holds...), info.Fork.Source, info.Fork.At
	got.Snapshots = append(got.Snapshots, info.Snapshots...)
	got.Snapshot = readSnapshot(t, log, info)
	got.Values = readValues(t, log, got.Entries)
	got.ImportSource = info.ImportSource
	got.AcceptedLosses = append(got.AcceptedLosses, info.AcceptedLosses...)
	if want.Origin != nil {
		requireOrigin(t, log, *want.Origin)
		got.Origin = want.Origin
	}
	for producer, err := range log.Producers(t.Context()) {
		require.NoError(t, err, want.Name)
		got.Producers[producer.Name] = producer.Last
	}
	for cursor, err := range log.Cursors(t.Context()) {
		require.NoError(t, err, want.Name)
		cursor.Lag = 0
		got.Cursors = append(got.Cursors, cursor)
	}
	require.Empty(t, cmp.Diff(want, got, cmp.Comparer(bytes.Equal)), want.Name)

	if want.First > 1 {
		_, err := log.Reader(t.Context(), wpd.From(want.First-1))
		require.ErrorAs(t, err, new(*wpd.TrimmedError))
	}
}

func readAll(t *testing.T, log *wpd.Log) []wpd.Entry {
	t.Helper()
	return readAround(t, log, nil)
}

// readAround reads a log that must report exactly these losses.
func readAround(t *testing.T, log *wpd.Log, losses []api.LostRange) (entries []wpd.Entry) {
	t.Helper()
	from := wpd.Earliest
	read := func() error {
		for entry, err := range log.Read(t.Context(), from, wpd.Linearizable(), wpd.LargeValues()) {
			if err != nil {
				return err
			}
			entries = append(entries, entry)
		}
		return nil
	}
	for _, want := range losses {
		var loss *wpd.DataLossError
		require.ErrorAs(t, read(), &loss, log.Name())
		require.Equal(t, want, api.LostRange{From: loss.From, To: loss.To}, log.Name())
		from = wpd.From(loss.To)
	}
	require.NoError(t, read(), log.Name())
	return entries
}

// requireOrigin requires that the log knows where a recovery has left it.
func requireOrigin(t *testing.T, log *wpd.Log, origin compat.Origin) {
	t.Helper()
	_, err := log.CheckOrigin(t.Context(), origin.Text, origin.End)
	require.NoError(t, err)
	_, err = log.CheckOrigin(t.Context(), origin.Text, origin.End+1)
	require.ErrorIs(t, err, wpd.ErrOtherLog)
}

// appendEntries resumes up to three named producers of the log, or else writes as a new one. It
// adds the acknowledged entries to l.
func appendEntries(t *testing.T, log *wpd.Log, l *compat.Log) {
	t.Helper()
	if len(l.Producers) == 0 {
		l.Producers["new"] = 0
	}
	names := slices.Sorted(maps.Keys(l.Producers))
	for _, name := range names[:min(len(names), 3)] {
		stored := l.Producers[name]
		options := []wpd.WriterOption{wpd.ProducerID(name)}
		if l.Name == "exclusive" {
			_, err := log.Writer(t.Context())
			require.ErrorAs(t, err, new(*wpd.FencedError))
			options = append(options, wpd.Exclusive())
		}
		if l.Term != 0 {
			_, err := log.Writer(t.Context(), wpd.ExclusiveAt64(l.Term-1))
			require.ErrorAs(t, err, new(*wpd.FencedError))
			options = append(options, wpd.ExclusiveAt64(l.Term))
		}
		w, err := log.Writer(t.Context(), options...)
		require.NoError(t, err)
		require.Equal(t, stored, w.Stored(), "producer %s of %s", name, l.Name)

		entry := wpd.Entry{LSN: end(l), Data: []byte("appended by the current code")}
		ack, err := w.AppendBatch(t.Context(), []wpd.Entry{entry})
		require.NoError(t, err)
		require.Equal(t, entry.LSN, ack.From)
		require.NoError(t, w.Close())
		entry.Time = ack.Time
		l.Entries = append(l.Entries, entry)
		l.Producers[name]++
	}
}

func verify(t *testing.T, url string) *offline.Report {
	t.Helper()
	bucket, err := drivers.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, bucket.Close()) }()
	report, err := offline.Verify(t.Context(), bucket, offline.VerifyOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Problems)
	require.NotZero(t, report.Entries)
	return report
}

// continueStream checks a stream's attributes, and that it remembers its producer and its Stream-Seq.
func continueStream(t *testing.T, s server, log *wpd.Log, l *compat.Log) {
	t.Helper()
	header, _ := s.request(t, http.StatusOK, "HEAD /v1/stream/"+l.Name)
	for key, value := range l.Stream.Headers {
		require.Equal(t, value, header.Get(key), "%s of %s", key, l.Name)
	}
	post := "POST /v1/stream/" + l.Name + " {}"
	if l.Stream.Headers["Stream-Closed"] != "" {
		s.request(t, http.StatusConflict, post, jsonType)
		return
	}
	last := l.Stream.Posts - 1
	s.request(t, http.StatusNoContent, post, postHeaders(last)...) // a repetition
	s.request(t, http.StatusConflict, post, jsonType, streamSeq(last))
	postEntry(t, s, log, l)
}

func streamSeq(n int) string { return fmt.Sprintf("Stream-Seq: %04d", n) }

func postHeaders(n int) []string {
	return []string{jsonType, streamSeq(n), "Producer-Id: web", "Producer-Epoch: 2", fmt.Sprintf("Producer-Seq: %d", n)}
}

// postEntry appends the next entry over HTTP, and adds it to l. Its field n is its LSN.
func postEntry(t *testing.T, s server, log *wpd.Log, l *compat.Log) {
	t.Helper()
	lsn := l.First + wpd.LSN(len(l.Entries))
	body := fmt.Sprintf(`{"n":%d}`, lsn)
	s.request(t, http.StatusOK, "POST /v1/stream/"+l.Name+" "+body, postHeaders(l.Stream.Posts)...)
	l.Stream.Posts++
	// The response does not tell the time.
	r, err := log.Reader(t.Context(), wpd.From(lsn), wpd.Linearizable())
	require.NoError(t, err)
	stored, err := r.Next(t.Context())
	require.NoError(t, err)
	require.NoError(t, r.Close())
	l.Entries = append(l.Entries, wpd.Entry{LSN: lsn, Time: stored.Time.UTC(), Data: []byte(body)})
}

// commitCursor opens a cursor, commits it and returns it.
func commitCursor(t *testing.T, log *wpd.Log, name string, next wpd.LSN) wpd.Cursor {
	t.Helper()
	r, err := log.CursorReader(t.Context(), name, wpd.Earliest)
	require.NoError(t, err)
	require.NoError(t, r.CommitTo(t.Context(), next))
	require.NoError(t, r.Close())
	cursor, err := log.Cursor(t.Context(), name)
	require.NoError(t, err)
	require.Equal(t, next, cursor.Next)
	cursor.Lag = 0
	return cursor
}
