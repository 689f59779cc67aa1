package node_test

import (
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// restoring is a node whose clients outlive a restore. The log "a" has the entry 1.
type restoring struct {
	*testing.T
	world *testcluster.World
	proc  *testcluster.Proc
	log   *wpd.Log // of a client that stays connected

	bucket   *blobtest.Mem // of the last backup
	metadata []byte
}

func inRestoring(t *testing.T, test func(r *restoring)) {
	bubble.Test(t, func(t *testing.T) {
		r := &restoring{T: t, world: quietWorld(t, blobtest.NewMem())}
		r.world.Network = &testcluster.Network{}
		r.proc = startUntilEnd(t, r.world)
		client, err := r.world.Dial(t.Context())
		require.NoError(t, err)
		defer client.Close() //nolint:errcheck // it repeats the errors that the test has checked
		r.log, err = client.Create(t.Context(), "a", wpd.LogConfig{ContentType: "application/json"})
		require.NoError(t, err)
		r.add("1")
		test(r)
	})
}

// add appends through the running node's own client.
func (r *restoring) add(entries ...string) {
	log, err := r.proc.Node.Client().Log(r.Context(), "a")
	require.NoError(r, err)
	w, err := log.Writer(r.Context(), wpd.ProducerID("other"))
	require.NoError(r, err)
	put(r.T, w, entries...)
	require.NoError(r, w.Close())
}

func (r *restoring) backUp() {
	r.metadata = saved(r.T, r.proc)
	r.bucket = r.world.Raw.(*blobtest.Mem).Clone()
}

// restore replaces the node with one that is restored from the last backup.
func (r *restoring) restore() {
	r.proc.Crash()
	r.world.Raw, r.world.Dir = r.bucket, filepath.Join(r.TempDir(), "restored")
	recovered(r.T, r.world, r.metadata)
	r.proc = startUntilEnd(r.T, r.world)
}

func (r *restoring) writer(opts ...wpd.WriterOption) *wpd.Writer {
	w, err := r.log.Writer(r.Context(), opts...)
	require.NoError(r, err)
	return w
}

// http makes a request below /v1/. headers are keys and values in turn.
func (r *restoring) http(code int, method, path string, headers ...string) *httptest.ResponseRecorder {
	r.Helper()
	got, request := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/v1/"+path, nil)
	for ; len(headers) > 0; headers = headers[2:] {
		request.Header.Set(headers[0], headers[1])
	}
	node.APIHandler(r.proc.Node).ServeHTTP(got, request)
	require.Equal(r, code, got.Code, "%s %s: %s", method, path, got.Body)
	return got
}

// The writer has LSNs 2 and 3, and a backup with only 1 is restored under it.
func TestWriterEndsAfterRestore(t *testing.T) {
	for name, c := range map[string]struct {
		opts  []wpd.WriterOption
		known bool     // the backup has the producer
		taken []string // new entries, which take the lost LSNs first
	}{
		"unnamed":              {},
		"unnamed, LSNs taken":  {taken: []string{"7", "8", "9"}},
		"named":                {opts: []wpd.WriterOption{wpd.ProducerID("p")}},
		"named, LSNs taken":    {opts: []wpd.WriterOption{wpd.ProducerID("p")}, taken: []string{"7", "8", "9"}},
		"named, in the backup": {opts: []wpd.WriterOption{wpd.ProducerID("p")}, known: true, taken: []string{"7", "8", "9"}},
		"exclusive":            {opts: []wpd.WriterOption{wpd.Exclusive()}, known: true},
	} {
		t.Run(name, func(t *testing.T) {
			inRestoring(t, func(r *restoring) {
				r.backUp()
				w := r.writer(c.opts...)
				if c.known {
					r.backUp()
				}
				put(r.T, w, "2", "3")
				r.restore()
				if c.taken != nil {
					r.add(c.taken...)
				}
				for range 2 {
					_, err := w.Append(r.Context(), []byte("4"))
					var loss *wpd.DataLossError
					require.ErrorAs(r, err, &loss)
					require.Equal(r, []wpd.LSN{2, 4}, []wpd.LSN{loss.From, loss.To})
				}
				tail, err := r.log.Tail(r.Context(), wpd.Linearizable())
				require.NoError(r, err)
				require.EqualValues(r, 2+len(c.taken), tail, "nothing follows the hole")
			})
		})
	}
}

// The program has skipped Stored() items of its source, of which the restore loses two.
func TestResumedWriterEndsAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		r.backUp()
		r.add("2", "3")
		w := r.writer(wpd.ProducerID("other"))
		require.EqualValues(r, 3, w.Stored())
		r.restore()
		for range 2 {
			_, err := w.Append(r.Context(), []byte("4"))
			require.ErrorAs(r, err, new(*wpd.DataLossError))
		}
	})
}

func TestClientsGoOnAfterRestoreThatLostNothingOfTheirs(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		w := r.writer()
		put(r.T, w, "2")
		reader, err := r.log.Reader(r.Context(), wpd.Tail, wpd.Follow())
		require.NoError(r, err)
		defer reader.Close()
		r.backUp()
		r.restore()
		put(r.T, w, "3")
		e, err := reader.Next(r.Context())
		require.NoError(r, err)
		require.Equal(r, "3", string(e.Data))
	})
}

func TestReaderEndsAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		r.backUp()
		r.add("2", "3")
		var readers []*wpd.Reader
		for _, where := range []string{"", "lsn > 0"} {
			reader, err := r.log.Reader(r.Context(), wpd.Tail, wpd.Follow(), wpd.Where(where))
			require.NoError(r, err)
			defer reader.Close()
			readers = append(readers, reader)
		}
		r.restore()
		r.add("7", "8", "9")
		for _, reader := range append(readers, readers...) {
			_, err := reader.Next(r.Context())
			var beyond *wpd.BeyondTailError
			require.ErrorAs(r, err, &beyond)
			require.Equal(r, wpd.BeyondTailError{LSN: 4, Tail: 2, Restored: true}, *beyond)
		}
	})
}

// The cursor itself lies within the backup. Its reader has read on, and commits after the restore.
func TestCursorCommitAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		reader, err := r.log.CursorReader(r.Context(), "c", wpd.Earliest, wpd.Follow())
		require.NoError(r, err)
		defer reader.Close()
		r.backUp()
		r.add("2", "3")
		for range 3 {
			_, err := reader.Next(r.Context())
			require.NoError(r, err)
		}
		r.restore()
		r.add("7", "8", "9")
		require.ErrorAs(r, reader.Commit(r.Context()), new(*wpd.BeyondTailError))
		require.NoError(r, reader.CommitTo(r.Context(), 2), "the backup has that entry")
	})
}

// Only the cursor brings the empty log into the bucket.
func TestCursorInEmptyLogIsRecovered(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		log, err := r.proc.Client().Create(r.Context(), "empty", wpd.LogConfig{})
		require.NoError(r, err)
		_, err = log.SetCursor(r.Context(), "c", wpd.Tail)
		require.NoError(r, err)
		r.bucket = r.world.Raw.(*blobtest.Mem).Clone()
		r.restore()
		log, err = r.proc.Client().Log(r.Context(), "empty")
		require.NoError(r, err)
		c, err := log.Cursor(r.Context(), "c")
		require.NoError(r, err)
		require.EqualValues(r, 1, c.Next)
	})
}

// The recovery loses the entries 2 and 3, and gives their LSNs to 7 and 8.
func TestBackwardReadAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		const page = "entries/a?backward&limit=9&from="
		kept := nextOffset(r.http(200, "GET", "entries/a"))
		r.backUp()
		r.add("2", "3")
		lost := nextOffset(r.http(200, "GET", "entries/a?backward&limit=1"))
		r.restore()
		backward := func() (data []string) {
			for e, err := range r.log.Read(r.Context(), wpd.Tail, wpd.Backward()) {
				require.NoError(r, err)
				data = append(data, string(e.Data))
			}
			return data
		}
		require.Equal(r, []string{"1"}, backward())
		r.add("7", "8", "9")
		require.Equal(r, []string{"9", "8", "7", "1"}, backward())

		require.Regexp(r, `^.*"data":"9".*\n.*"data":"8".*\n.*"data":"7".*\n.*"data":"1".*\n$`, r.http(200, "GET", page+"tail").Body.String())
		require.Regexp(r, `^.*"data":"1".*\n$`, r.http(200, "GET", page+kept).Body.String())
		require.Contains(r, r.http(410, "GET", page+lost).Body.String(), "restored from an older copy")
	})
}

func TestOffsetsAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		kept := nextOffset(r.http(200, "GET", "stream/a"))
		r.backUp()
		r.add("2", "3")
		before := r.http(200, "GET", "stream/a")
		lost, life := nextOffset(before), r.http(200, "GET", "entries/a").Header().Get("Log-Life")
		refused := func() {
			r.Helper()
			for _, path := range []string{
				"stream/a?offset=" + lost, "stream/a?live=sse&offset=" + lost, "stream/a?live=long-poll&offset=" + lost,
				"entries/a?from=" + lost, "entries/a?from=4&life=" + life,
			} {
				require.Contains(r, r.http(410, "GET", path).Body.String(), "restored from an older copy")
			}
			r.http(410, "PUT", "cursor/c/a?offset="+lost)
			r.http(410, "PUT", "stream/f", "Stream-Forked-From", "/v1/stream/a", "Stream-Fork-Offset", lost)
			for _, tag := range []string{lost, before.Header().Get("ETag")} {
				r.http(412, "POST", "stream/a", "Stream-Closed", "true", "If-Match", tag)
			}
		}
		r.restore()
		refused()
		r.add("7", "8")
		refused()
		require.Equal(r, "[1,7,8]", r.http(200, "GET", "stream/a", "If-None-Match", before.Header().Get("ETag")).Body.String())
		require.Equal(r, "[7,8]", r.http(200, "GET", "stream/a?offset="+kept).Body.String())
		r.http(200, "GET", "entries/a?from=earliest&life="+life)

		_, advised, _ := strings.Cut(strings.TrimSpace(r.http(410, "GET", "stream/a?offset="+lost).Body.String()), "continues at offset ")
		rest := r.http(200, "GET", "stream/a?offset="+advised)
		require.Equal(r, "[7,8]", rest.Body.String())

		r.http(201, "PUT", "stream/fork", "Stream-Forked-From", "/v1/stream/a")
		r.http(410, "GET", "stream/fork?offset="+lost)
		require.Equal(r, "[7,8]", r.http(200, "GET", "stream/fork?offset="+kept).Body.String())

		// A later restore that loses nothing changes no answer.
		r.backUp()
		r.restore()
		r.add("9")
		refused()
		require.Equal(r, "[9]", r.http(200, "GET", "stream/a?offset="+nextOffset(rest)).Body.String())
		r.http(204, "POST", "stream/a", "Stream-Closed", "true", "If-Match", r.http(200, "GET", "stream/a").Header().Get("ETag"))
	})
}

// Both restores are incarnation 2, and give LSNs 2 and 3 to different entries.
func TestPositionsOfAnotherRestoreAreRefused(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		original := nextOffset(r.http(200, "GET", "stream/a"))
		r.backUp()
		backup := r.bucket.Clone()
		r.restore()
		w := r.writer()
		put(r.T, w, "2", "3")
		first := nextOffset(r.http(200, "GET", "stream/a"))
		reader, err := r.log.CursorReader(r.Context(), "c", wpd.Tail, wpd.Follow())
		require.NoError(r, err)
		defer reader.Close()

		r.bucket = backup
		r.restore()
		r.add("7", "8", "9")
		refused := func() {
			r.Helper()
			require.Contains(r, r.http(410, "GET", "stream/a?offset="+first).Body.String(), "another copy")
			require.Equal(r, "[7,8,9]", r.http(200, "GET", "stream/a?offset="+original).Body.String())
		}
		refused()
		_, err = reader.Next(r.Context())
		require.ErrorContains(r, err, "another copy")
		require.ErrorContains(r, reader.CommitTo(r.Context(), 4), "another copy")
		_, err = w.Append(r.Context(), []byte("4"))
		require.Error(r, err)

		r.backUp()
		r.restore()
		refused()
	})
}

// Restarts and cleanings drop the extents from around the restore.
func TestOffsetStaysRefusedAfterCleanings(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		kept := nextOffset(r.http(200, "GET", "stream/a"))
		r.backUp()
		r.add("2", "3")
		lost := nextOffset(r.http(200, "GET", "stream/a"))
		r.restore()
		require.NoError(r, r.log.Configure(r.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
		for range 4 {
			r.add("7", "8", "9")
			report, err := r.proc.Client().RunGC(r.Context())
			require.NoError(r, err)
			require.EqualValues(r, 1, report.CleanedLogs)
			require.Contains(r, r.http(410, "GET", "stream/a?offset="+lost).Body.String(), "lacked LSNs [2, 4)")
			r.http(200, "GET", "stream/a?offset="+kept)
			r.proc.Crash()
			r.proc = startUntilEnd(r.T, r.world)
		}
	})
}
