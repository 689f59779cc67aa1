package clienttest

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// forgetful drops a tombstone at its second cleaning.
var forgetful = wpd.Compaction{Enabled: true, DirtyRatio: 1e-9, TombstoneAge: time.Microsecond}

// put appends each "key=value", or a tombstone for "key".
func put(t *testing.T, log *wpd.Log, changes ...string) {
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for _, change := range changes {
		entry := wpd.Tombstone([]byte(change))
		if key, value, ok := strings.Cut(change, "="); ok {
			entry = wpd.Keyed([]byte(key), []byte(value))
		}
		w.AppendAsync(t.Context(), entry)
	}
	require.NoError(t, w.Close())
}

// expireTombstones cleans until the tombstone at an LSN is gone.
func expireTombstones(t *testing.T, c *wpd.Client, log *wpd.Log, last wpd.LSN) {
	for range 2 {
		_, err := c.RunGC(t.Context())
		require.NoError(t, err)
		time.Sleep(time.Second)
	}
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	require.Equal(t, last, info.Cleaning.DroppedTombstone)
}

func readToEnd(t *testing.T, r *wpd.Reader) error {
	for {
		if _, err := r.NextBatch(t.Context()); err != nil {
			return err
		}
	}
}

// wantWarning reads the log "t" at each node, embedded and dialled, with and without a filter.
func wantWarning(t *testing.T, c *kafkatest.Cluster, want error, from wpd.Position, opts ...wpd.ReadOption) {
	t.Helper()
	for _, i := range c.All() {
		for _, client := range []*wpd.Client{c.Node(i).Client(), c.Dial("reader", i)} {
			log, err := client.Log(t.Context(), "t")
			require.NoError(t, err)
			for _, where := range []string{"", "false"} {
				read := func(more ...wpd.ReadOption) ([]string, error) {
					r, err := log.Reader(t.Context(), from, append(append(more, opts...), wpd.Where(where))...)
					require.NoError(t, err)
					defer r.Close()
					err = readToEnd(t, r)
					require.Equal(t, err, readToEnd(t, r))
					return r.Warnings(), err
				}
				var told error
				_, err := read(wpd.AllowIncomplete(), wpd.OnWarning(func(err error) { told = err }))
				require.Equal(t, io.EOF, err)
				require.Equal(t, want, told)
				if want == nil {
					continue
				}
				warnings, err := read(wpd.AllowIncomplete())
				require.Equal(t, io.EOF, err)
				require.Equal(t, []string{want.Error()}, warnings)
				_, err = read()
				require.Equal(t, want, err)
			}
		}
	}
}

// withBothDurabilities runs a test on three nodes. Those relay the reads of a journal log to its writer.
func withBothDurabilities(t *testing.T, config wpd.LogConfig, test func(*testing.T, *kafkatest.Cluster, *wpd.Log)) {
	for _, config.Durability = range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		bubble.Test(t, func(t *testing.T) {
			c := kafkatest.Start(t, 3, func(*node.Config) {})
			log, err := c.Client().Create(t.Context(), "t", config)
			require.NoError(t, err)
			test(t, c, log)
		})
	}
}

func TestWarningOfOpenTransaction(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1")
		producer := c.Kafka(kgo.TransactionalID("x"))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
		put(t, log, "b=2")
		time.Sleep(time.Second)
		anyLag := wpd.MaxLag(time.Hour) // it replaces the default, which waits
		held := &wpd.OpenTransactionError{LSN: 2}
		wantWarning(t, c, held, wpd.Earliest, anyLag)
		wantWarning(t, c, held, wpd.From(2), wpd.Until(time.Now()), anyLag)
		wantWarning(t, c, nil, wpd.Earliest, wpd.To(2))
		require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
		time.Sleep(time.Second)
		wantWarning(t, c, nil, wpd.Earliest)
	})
}

func TestWarningOfMissedDeletions(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1", "b=2", "a", "c=3")
		require.NoError(t, log.WaitUploaded(t.Context(), 4))
		expireTombstones(t, c.Client(), log, 3)
		missed := &wpd.MissedDeletionsError{LSN: 3, Tombstone: 3}
		wantWarning(t, c, missed, wpd.From(3))
		for _, from := range []wpd.Position{wpd.Earliest, wpd.From(1), wpd.From(4), wpd.Last(2)} {
			wantWarning(t, c, nil, from)
		}
		cursor, err := log.CursorReader(t.Context(), "c", wpd.From(3), wpd.Where("true"))
		require.NoError(t, err)
		defer cursor.Close()
		require.Equal(t, missed, readToEnd(t, cursor.Reader))
		require.EqualValues(t, 3, cursor.Position())
	})
}

// Each step of the first pass is a new reader, at another node.
func TestInterruptedFirstPassMissesNothing(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		ctx := t.Context()
		put(t, log, "a=1", "b=2", "c=3", "d=4", "d", "e=5")
		require.NoError(t, log.WaitUploaded(ctx, 6))
		expireTombstones(t, c.Client(), log, 5)
		from := wpd.Earliest
		for step, want := range []wpd.LSN{1, 2, 3, 6} {
			dialled, err := c.Dial("reader", step%3).Log(ctx, "t")
			require.NoError(t, err)
			plain, err := dialled.Reader(ctx, from)
			require.NoError(t, err)
			cursor, err := dialled.CursorReader(ctx, "c", wpd.Earliest)
			require.NoError(t, err)
			for _, r := range []*wpd.Reader{plain, cursor.Reader} {
				e, err := r.Next(ctx)
				require.NoError(t, err)
				require.Equal(t, want, e.LSN)
			}
			from = wpd.Resume(plain.Position(), plain.TombstonesFrom())
			require.NoError(t, cursor.Commit(ctx))
			require.NoError(t, cursor.Close())
			require.NoError(t, plain.Close())
		}
	})
}

// Retention trims to just where a reader stands that had caught up.
func TestWarningOfMissedDeletionsAtTheTrimPoint(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1", "b=2")
		stopped := wpd.At(time.Now().Add(time.Millisecond))
		_, err := log.SetCursor(t.Context(), "old", wpd.From(3))
		require.NoError(t, err)
		time.Sleep(time.Second)
		put(t, log, "c=3", "a", "d=4")
		require.NoError(t, log.WaitUploaded(t.Context(), 5))
		expireTombstones(t, c.Client(), log, 4)
		require.NoError(t, log.Trim(t.Context(), 3))
		time.Sleep(time.Second)

		missed := &wpd.MissedDeletionsError{LSN: 3, Tombstone: 4}
		wantWarning(t, c, missed, wpd.From(3))
		wantWarning(t, c, missed, stopped)
		wantWarning(t, c, nil, wpd.Earliest)
		for _, i := range c.All() {
			dialled, err := c.Dial("reader", i).Log(t.Context(), "t")
			require.NoError(t, err)
			for name, want := range map[string]error{"old": missed, c.Node(i).Name: io.EOF} {
				cursor, err := dialled.CursorReader(t.Context(), name, wpd.Earliest)
				require.NoError(t, err)
				require.Equal(t, want, readToEnd(t, cursor.Reader), name)
				require.NoError(t, cursor.Close())
			}
		}
	})
}

func TestWarningOfMissedDeletionsSinceATime(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		var after []wpd.Position
		for _, change := range []string{"a=1", "b=2", "a", "c=3", "d=4"} {
			put(t, log, change)
			after = append(after, wpd.At(time.Now().Add(time.Millisecond)))
			time.Sleep(time.Second)
		}
		require.NoError(t, log.WaitUploaded(t.Context(), 5))
		expireTombstones(t, c.Client(), log, 3)
		wantWarning(t, c, &wpd.MissedDeletionsError{LSN: 2, Tombstone: 3}, after[0])
		wantWarning(t, c, &wpd.MissedDeletionsError{LSN: 3, Tombstone: 3}, after[1])
		for _, from := range []wpd.Position{after[2], after[3], after[4], wpd.At(time.Unix(1, 0))} {
			wantWarning(t, c, nil, from)
		}
	})
}

func TestWarningOfReplacedValues(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1")
		put(t, log, "b=1")
		until := wpd.Until(time.Now().Add(time.Millisecond))
		time.Sleep(time.Second)
		put(t, log, "b=2")
		require.NoError(t, log.WaitUploaded(t.Context(), 3))
		expireTombstones(t, c.Client(), log, 0)
		wantWarning(t, c, &wpd.ReplacedValuesError{LSN: 3, CleanedTo: 4}, wpd.Earliest, wpd.To(3))
		for _, from := range []wpd.Position{wpd.Earliest, wpd.From(2)} {
			wantWarning(t, c, &wpd.ReplacedValuesError{LSN: 2, CleanedTo: 4}, from, until)
		}
		for _, end := range []wpd.ReadOption{wpd.To(2), wpd.To(4), wpd.Until(time.Now()), wpd.Limit(1)} {
			wantWarning(t, c, nil, wpd.Earliest, end)
		}
	})
}

func TestWarningOfOvertakenReader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		logged, err := os.Create(filepath.Join(t.TempDir(), "log"))
		require.NoError(t, err)
		defer logged.Close()
		n, err := node.Open(ctx, node.Config{Bucket: "mem://", Logger: slog.New(slog.NewTextHandler(logged, nil))})
		require.NoError(t, err)
		defer n.Close()
		log, err := n.Client().Create(ctx, "t", wpd.LogConfig{Compaction: forgetful})
		require.NoError(t, err)
		begin := func() *wpd.Reader {
			// A linearizable read would end at the tail that it began with.
			r, err := log.Reader(ctx, wpd.Earliest, wpd.AllowIncomplete(), wpd.AllowStale())
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, r.Close()) })
			_, err = r.Next(ctx)
			require.NoError(t, err)
			return r
		}
		put(t, log, "a=1")
		holdsA := begin()
		block := strings.Repeat("x", 900<<10)
		put(t, log, "b="+block, "c="+block, "d="+block, "a", "e=1")
		_, err = n.Client().RunGC(ctx)
		require.NoError(t, err)
		lacksA, holdsB := begin(), begin()
		expireTombstones(t, n.Client(), log, 5)
		require.Equal(t, io.EOF, readToEnd(t, lacksA))
		require.Empty(t, lacksA.Warnings())

		bounded, err := log.CursorReader(ctx, "c", wpd.Earliest, wpd.To(7))
		require.NoError(t, err)
		defer bounded.Close()
		put(t, log, "b", "f=1")
		expireTombstones(t, n.Client(), log, 7)
		require.Equal(t, &wpd.ReplacedValuesError{LSN: 7, CleanedTo: 9}, readToEnd(t, bounded.Reader))
		for _, r := range []*wpd.Reader{holdsA, holdsB} {
			require.Equal(t, io.EOF, readToEnd(t, r))
			require.Len(t, r.Warnings(), 1)
		}
		text, err := os.ReadFile(logged.Name())
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(text), "missed deletions"))
	})
}
