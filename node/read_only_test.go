package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

func TestReadOnlyFollowsThroughTakeovers(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		writer.put(t, "a", "1")
		follower := followLog(t, reader.Client(), "a")
		follower.expect(t, "1")

		writer.kill()
		writer = b.writer()
		writer.put(t, "a", "2")
		follower.expect(t, "2")
		require.NoError(t, writer.Close())
		require.Equal(t, []string{"1", "2"}, reader.get(t, "a"), "without any writer")

		writer = b.writer()
		wait := writer.keepBusy(t)
		busy := followLog(t, reader.Client(), "busy")
		time.Sleep(2 * time.Second)
		writer = b.writer()
		acknowledged, logs := wait()
		writer.put(t, "busy", "last")
		writer.collectAll(t)
		writer.put(t, "a", "3")
		follower.expect(t, "3")

		var seen []string
		for !slices.Contains(seen, "last") {
			a := busy.next(t)
			require.NoError(t, a.err)
			seen = append(seen, a.data)
		}
		require.Equal(t, writer.get(t, "busy"), seen, "it has shown exactly what stayed")
		require.Subset(t, seen, slices.Collect(maps.Values(acknowledged)))
		openLog(t, reader.Client(), logs[len(logs)-1])
	})
}

// A fragment behind a hole is lost if the writer dies, and its LSN goes to another entry.
func TestReadOnlyStopsAtHole(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		w, err := writer.put(t, "a", "1").Writer(t.Context())
		require.NoError(t, err)
		follower := followLog(t, reader.Client(), "a")
		follower.expect(t, "1")
		before := b.mem.Keys(fragment.ChainsPrefix())
		var held string
		writer.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainsPrefix(), Hang: true, Match: func(op blobtest.Op) bool {
			if held == "" {
				held = op.Key
			}
			return op.Key == held
		}})
		for len(b.mem.Keys(fragment.ChainsPrefix())) == len(before) {
			w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("lost")})
			time.Sleep(time.Second)
		}
		require.NotContains(t, b.mem.Keys(fragment.ChainsPrefix()), held)
		require.Equal(t, []string{"1"}, reader.get(t, "a"))
		require.Equal(t, []string{"1"}, b.reader(node.Config{}).get(t, "a"))

		writer.kill()
		b.writer().put(t, "a", "2")
		follower.expect(t, "2")
	})
}

func TestReadOnlyAfterLongPause(t *testing.T) {
	for _, takeover := range []bool{false, true} {
		t.Run(fmt.Sprint("takeover=", takeover), func(t *testing.T) {
			withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
				ctx := t.Context()
				names := []string{"a", "trimmed", "deleted"}
				followers := map[string]arrivals{}
				for _, name := range names {
					writer.put(t, name, "1")
					followers[name] = followLog(t, reader.Client(), name)
					followers[name].expect(t, "1")
				}
				idle := b.reader(node.Config{})
				idleLog := openLog(t, idle.Client(), "a")
				require.Equal(t, []string{"1"}, idle.get(t, "a"))
				resume, resumeIdle := reader.pause(), idle.pause()
				time.Sleep(time.Second) // requests that were on their way end

				records, fragments := b.mem.Keys(metalog.Prefix), b.mem.Keys(fragment.ChainsPrefix())
				writer.put(t, "a", "2")
				require.NoError(t, writer.put(t, "trimmed", "2", "3").Trim(ctx, 3))
				require.NoError(t, writer.Client().Delete(ctx, "deleted"))
				writer.put(t, "deleted", "again")
				nextRecord, nextFragment := b.mem.Keys(metalog.Prefix)[len(records)], b.mem.Keys(fragment.ChainsPrefix())[len(fragments)]
				if takeover {
					writer.kill()
					writer = b.writer()
				}
				writer.collectAll(t)
				writer.put(t, "a", "3")
				writer.collectAll(t)
				require.NotContains(t, b.mem.Keys(""), nextRecord)
				require.NotContains(t, b.mem.Keys(""), nextFragment)

				resumeIdle()
				require.Equal(t, []string{"1", "2", "3"}, dataOf(t, idleLog, wpd.From(1)), "a plain read")
				resume()
				followers["a"].expect(t, "2", "3")
				require.True(t, errs.Has[*wpd.TrimmedError](followers["trimmed"].next(t).err))
				require.ErrorIs(t, followers["deleted"].next(t).err, wpd.ErrDeleted)
				require.Equal(t, []string{"again"}, reader.get(t, "deleted"))
			})
		})
	}
}

func TestReadOnlyReaderOutlastsCleaningAndCollection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		writer := b.writer()
		reader := b.reader(node.Config{Log: wal.Settings{CacheBytes: -1}}) // so that it asks for collected fragments
		log, err := writer.Client().Create(ctx, "table", wpd.LogConfig{Compaction: api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin}})
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		set := func(key, value string) {
			_, err := w.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte(key), []byte(value))})
			require.NoError(t, err)
		}
		set("x", "x1")
		set("y", "y1")
		set("x", "x2")
		r, err := openLog(t, reader.Client(), "table").Reader(ctx, wpd.Earliest)
		require.NoError(t, err)
		defer r.Close()

		resume := reader.pause()
		writer.collectAll(t)
		set("z", "z1")
		require.Equal(t, []string{"y1", "x2", "z1"}, writer.get(t, "table"), "it was cleaned")
		resume()
		var got []string
		for e, err := r.Next(ctx); !errors.Is(err, io.EOF); e, err = r.Next(ctx) {
			require.NoError(t, err)
			got = append(got, string(e.Data))
		}
		require.Equal(t, []string{"y1", "x2", "z1"}, got)
	})
}

func TestReadOnlyFreshness(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		var want []string
		put := func() wpd.LSN {
			want = append(want, fmt.Sprint(len(want)))
			writer.put(t, "a", want[len(want)-1])
			return wpd.LSN(len(want))
		}
		writer.put(t, "a")
		log := openLog(t, reader.Client(), "a") // created a moment ago
		for i := range 6 {
			if i%2 == 1 { // the log moves to a new chain
				writer = b.writer()
			}
			put()
			require.Equal(t, want, dataOf(t, log, wpd.Earliest, wpd.Linearizable()))
		}

		hung := reader.faults.Add(blobtest.Fault{Kind: blobtest.List, Hang: true, Count: 1})
		require.Equal(t, want, dataOf(t, log, wpd.Earliest, wpd.Linearizable()))
		require.Equal(t, 1, hung.Hits())

		last := put()
		require.Equal(t, want, dataOf(t, log, wpd.Earliest, wpd.AtLeast(last)))
		e, err := log.Get(ctx, put())
		require.NoError(t, err)
		require.Equal(t, want[len(want)-1], string(e.Data))

		// No follower keeps the view current.
		for _, read := range []func() wpd.LSN{
			func() wpd.LSN { return wpd.LSN(len(dataOf(t, log, wpd.From(1)))) },
			func() wpd.LSN {
				tail, err := log.Tail(ctx)
				require.NoError(t, err)
				return tail - 1
			},
			func() wpd.LSN {
				tail, err := log.Tail(ctx, wpd.MaxLag(time.Second))
				require.NoError(t, err)
				return tail - 1
			},
		} {
			last = put()
			time.Sleep(time.Second)
			require.Equal(t, last, read())
		}

		// The writer accepts an entry before Until, and stores it later.
		w, err := writer.put(t, "a").Writer(ctx)
		require.NoError(t, err)
		slow := writer.faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: 2 * time.Second})
		w.AppendAsync(ctx, wpd.Entry{Data: []byte("slow")})
		require.Equal(t, []string{"slow"}, dataOf(t, log, wpd.From(last+1), wpd.Follow(), wpd.Until(time.Now().Add(time.Second))))
		require.NotZero(t, slow.Hits())
	})
}

func TestReadOnlyOvertakesBusyMetadata(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		// Fewer records than a checkpoint is written for, and then more.
		for _, records := range []int{20, 2 * metalog.CheckpointEvery} {
			resume := reader.pause()
			var name string
			for i := range records {
				name = fmt.Sprint("log-", records, "-", i)
				_, err := writer.Client().Create(t.Context(), name, wpd.LogConfig{})
				require.NoError(t, err)
			}
			resume()
			openLog(t, reader.Client(), name)
		}
	})
}

// A poll brings a small fragment whole, and readers get it from there only if it is intact.
func TestReadOnlyRereadsDamagedPoll(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		writer.put(t, "a", "1")
		follower := followLog(t, reader.Client(), "a")
		follower.expect(t, "1")
		flipped := reader.faults.Add(blobtest.Fault{
			Kind: blobtest.Read, Prefix: fragment.ChainsPrefix(), Flip: fragment.HeadLen + 20, Match: func(op blobtest.Op) bool { return op.Offset == 0 },
		})
		writer.put(t, "a", "2")
		follower.expect(t, "2")
		require.NotZero(t, flipped.Hits())
	})
}

func TestReadOnlyInOutage(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		writer.put(t, "a", "1")
		log := openLog(t, reader.Client(), "a")
		patient := followLog(t, reader.Client(), "a")
		patient.expect(t, "1")
		require.NoError(t, reader.Ready(ctx))

		outage := reader.faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		writer.put(t, "a", "2")
		time.Sleep(15 * time.Second)
		require.ErrorContains(t, reader.Ready(ctx), "bucket")
		status, err := reader.Status(ctx)
		require.NoError(t, err)
		require.NotNil(t, status.GetOutage())
		require.GreaterOrEqual(t, status.GetNowMicros()-status.GetReadOnly().GetLookedMicros(), 15*time.Second.Microseconds())
		for _, level := range []api.Level{{}, {MaxLag: 10 * time.Second}, {Linearizable: true}} {
			_, _, err := reader.Logs().Tail(ctx, log.ID(), level)
			require.ErrorIs(t, err, wpd.ErrUnavailable, "%+v", level)
			require.Equal(t, level.MaxLag > 0, errs.Has[*api.LagError](err), "%+v: %v", level, err)
		}
		_, err = log.Tail(ctx)
		require.ErrorContains(t, err, "cannot read its bucket")
		_, age, err := reader.Logs().Tail(ctx, log.ID(), api.Level{MaxLag: time.Hour})
		require.NoError(t, err)
		require.GreaterOrEqual(t, age, 15*time.Second)

		outage.Remove()
		patient.expect(t, "2")
		time.Sleep(5 * time.Second)
		require.NoError(t, reader.Ready(ctx))
	})
}

func TestReadOnlyReadsEveryKindOfLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := newStatelessBucket(t)
		writer := b.writer()
		reader := b.reader(node.Config{CacheDir: t.TempDir()})
		c := reader.Client()

		_, err := writer.Client().Create(ctx, "dedicated", wpd.LogConfig{Dedicated: true})
		require.NoError(t, err)
		dedicated := followLog(t, c, "dedicated")
		writer.put(t, "dedicated", "1")
		dedicated.expect(t, "1")

		orders := writer.put(t, "orders", "a", "b", "c")
		follower := followLog(t, c, "orders")
		require.NoError(t, orders.Configure(ctx, func(c *wpd.LogConfig) { c.Dedicated = true }))
		writer.put(t, "orders", "d")
		follower.expect(t, "a", "b", "c", "d")

		_, err = orders.Fork(ctx, "fork", wpd.ForkOptions{At: 3})
		require.NoError(t, err)
		writer.put(t, "fork", "x")
		require.Equal(t, []string{"a", "b", "x"}, reader.get(t, "fork"))
		log := openLog(t, c, "orders")
		require.Equal(t, []string{"c"}, dataOf(t, log, wpd.Earliest, wpd.Where("lsn == 3")))

		_, err = orders.SetCursor(ctx, "billing", wpd.From(2))
		require.NoError(t, err)
		cursor, err := log.Cursor(ctx, "billing")
		require.NoError(t, err)
		require.Equal(t, []uint64{2, 3}, []uint64{uint64(cursor.Next), cursor.Lag})

		named, err := orders.Writer(ctx, wpd.ProducerID("p"))
		require.NoError(t, err)
		_, err = named.Append(ctx, []byte("e"))
		require.NoError(t, err)
		_, err = log.Producer(ctx, "p")
		require.NoError(t, err)

		_, err = orders.SaveSnapshot(ctx, wpd.Through(4), strings.NewReader("state"), wpd.SnapshotOptions{Trim: true})
		require.NoError(t, err)
		snapshot, err := log.OpenSnapshot(ctx)
		require.NoError(t, err)
		state, err := io.ReadAll(snapshot)
		require.NoError(t, errors.Join(err, snapshot.Close()))
		require.Equal(t, "state", string(state))

		bounds := map[string][2]wpd.LSN{}
		for info, err := range c.Logs(ctx, "") {
			require.NoError(t, err)
			bounds[info.Name] = [2]wpd.LSN{info.First, info.Tail}
		}
		require.Equal(t, map[string][2]wpd.LSN{"dedicated": {1, 2}, "fork": {1, 4}, "orders": {5, 6}}, bounds)
		_, err = c.GCStatus(ctx)
		require.NoError(t, err)
		_, err = c.Usage(ctx, "")
		require.NoError(t, err)
		_, err = reader.Verify(ctx, func(_, _ uint64) {})
		require.NoError(t, err)
	})
}

func TestReadOnlyShowsOnlyCommittedTransactions(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		a, other := writer.put(t, "a"), writer.put(t, "b")
		follower := followLog(t, reader.Client(), "a")
		atomic := func(data string, otherBytes int) error {
			entries := []wpd.Entry{{Data: []byte(data)}}
			others := []wpd.Entry{{Data: make([]byte, otherBytes)}}
			_, err := writer.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: a, Entries: entries}, {Log: other, Entries: others}}})
			return err
		}
		require.NoError(t, atomic("first", 1))
		require.Equal(t, []string{"first"}, reader.get(t, "a"))
		require.True(t, errs.Has[*wpd.LimitError](atomic("aborted", 2<<20)))
		require.NoError(t, atomic("second", 1))
		require.Equal(t, []string{"first", "second"}, reader.get(t, "a"))
		follower.expect(t, "first")
		second := follower.next(t)
		require.Equal(t, "second", second.data)
		require.Equal(t, wpd.LSN(5), second.lsn, "the aborted entry and its marker are in the log")
	})
}

func TestReadOnlyEncryptedLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		keyStore := blobtest.NewMem()
		b.config.Encryption = keysIn(keyStore)
		b.config.Encryption.NewLogs = true
		writer := b.writer()
		readable := blobtest.NewFaults(keyStore)
		forbidWrites(t, readable)
		reader := b.reader(node.Config{Encryption: keysIn(readable)})

		writer.put(t, "a", "secret")
		follower := followLog(t, reader.Client(), "a")
		follower.expect(t, "secret")
		time.Sleep(2 * time.Minute)
		require.Equal(t, 1, node.KeysHeld(reader.Node))
		require.ErrorIs(t, reader.Client().Erase(t.Context(), "a"), wpd.ErrReadOnly)
		_, err := reader.Client().Create(t.Context(), "b", wpd.LogConfig{Encrypt: true})
		require.ErrorIs(t, err, wpd.ErrReadOnly)

		require.NoError(t, writer.Client().Erase(t.Context(), "a"))
		require.ErrorIs(t, follower.next(t).err, wpd.ErrDeleted)
		time.Sleep(30 * time.Second)
		require.Zero(t, node.KeysHeld(reader.Node))

		_, err = b.openReader(node.Config{Encryption: keysIn(blobtest.NewMem())})
		require.True(t, errs.Has[*node.KeyError](err), "another key store: %v", err)
	})
}

func TestReadOnlyEndsWithRecovery(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		store := blobstore.New(b.mem, blobstore.Options{})
		writer.put(t, "a", "1")
		follower := followLog(t, reader.Client(), "a")
		follower.expect(t, "1")
		log := openLog(t, reader.Client(), "a")
		require.NoError(t, writer.Close())

		r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: store, Stateless: true, Force: true})
		require.NoError(t, err)
		_, err = r.Run(ctx)
		require.NoError(t, errors.Join(err, r.Close()))
		_, err = log.Tail(ctx, wpd.Linearizable())
		require.Error(t, err, "the next incarnation may have acknowledged entries")
		require.ErrorContains(t, follower.next(t).err, "recovered or converted")
		<-reader.Done()
		require.True(t, errs.Has[*cluster.OverError](reader.Err()))
		_, err = reader.Client().Log(ctx, "a")
		require.ErrorIs(t, err, wpd.ErrClosed)
		require.Error(t, reader.Ready(ctx))

		writer = b.writer()
		reader = b.reader(node.Config{})
		writer.put(t, "a", "2")
		require.Equal(t, []string{"1", "2"}, reader.get(t, "a"))
		require.NoError(t, writer.Close())

		_, err = node.Convert(ctx, node.ConvertConfig{Store: store, DataDir: t.TempDir()})
		require.NoError(t, err)
		<-reader.Done()
		require.ErrorContains(t, reader.Err(), "recovered or converted")
		_, err = b.openReader(node.Config{})
		require.True(t, errs.Has[*cluster.ModeError](err), "it is a cluster's bucket now: %v", err)
	})
}

func TestReadOnlyRefusesToStart(t *testing.T) {
	for want, c := range map[string]node.Config{
		"either the stateless node": {Stateless: true},
		"no data directory":         {DataDir: t.TempDir()},
		"no journals":               {JournalDir: t.TempDir()},
		"cannot join":               {Cluster: node.Cluster{Join: []string{"127.0.0.1:1"}}},
		"no Kafka listener":         {Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}},
		"cannot measure":            {AllowBench: true},
		"nothing to follow":         {},
	} {
		c.Bucket, c.ReadOnly = "mem://", true
		_, err := node.Open(context.Background(), c)
		require.ErrorContains(t, err, want)
	}
}

func TestReadOnlyRefusesRecoveryThatBeginsDuringItsStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		require.NoError(t, b.writer().Close())
		in := b.connect()
		claim := in.faults.Add(blobtest.Fault{Kind: blobtest.List, Prefix: metalog.Prefix, Match: func(blobtest.Op) bool {
			b.mem.Put(fragment.IncarnationKey(2), []byte(`{"version":1,"incarnation":2,"stateless":true}`))
			return true
		}})
		_, err := node.Open(t.Context(), node.Config{Store: in.store, ReadOnly: true})
		require.Positive(t, claim.Hits())
		require.True(t, errs.Has[*cluster.OverError](err), "%v", err)
	})
}

func TestReadOnlyEndsWhenItsBucketIsReplaced(t *testing.T) {
	for _, copied := range []string{"never", "while stopped", "while running"} {
		t.Run(copied, func(t *testing.T) {
			withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
				older := blobtest.NewMem()
				writer.put(t, "a", "1")
				require.NoError(t, writer.Close())
				if copied == "while stopped" {
					older = b.mem.Clone()
				}
				writer = b.writer()
				if copied == "while running" {
					older = b.mem.Clone()
				}
				writer.put(t, "a", "old")
				for i := range 10 { // so that the next writer's records do not reach the reader's position
					writer.put(t, fmt.Sprint(i))
				}
				require.Equal(t, []string{"1", "old"}, reader.get(t, "a"))
				log := openLog(t, reader.Client(), "a")
				writer.dead.Store(true)
				time.Sleep(time.Minute) // a create that is still on its way would arrive in the replaced bucket

				resume := reader.pause()
				for _, key := range b.mem.Keys("") {
					b.mem.Lose(key)
				}
				for _, key := range older.Keys("") {
					data, _ := older.Object(key)
					b.mem.Put(key, data)
				}
				b.writer().put(t, "a", "new", "newer")
				resume()
				_, err := log.Tail(t.Context(), wpd.Linearizable())
				require.Error(t, err)
				<-reader.Done()
				require.ErrorContains(t, reader.Err(), "was replaced")
				writer.kill()
			})
		})
	}
}
