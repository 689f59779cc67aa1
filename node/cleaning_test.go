package node_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestCleaningKeepsTheLastOfEachKey(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l, plain := c.create("l", api.LogConfig{Compaction: alwaysDue}), c.create("plain", api.LogConfig{})
		c.create("empty", api.LogConfig{Compaction: alwaysDue})
		plain.padding = 50_000 // the pack that it shares with the first base stays nearly full
		plain.fill(2)
		l.put("a", "first-a", "b", "only-b", "", "no key", "a", "second-a", "c", "only-c")
		require.EqualValues(c, 1, l.info().Cleaning.UncleanedShare())
		require.EqualValues(c, 1, c.gc().RemovedEntries)
		require.Equal(c, c.objectsWith("<2>"), c.objectsWith("only-b"))
		l.put("b", "", "a", "third-a")
		require.EqualValues(c, 1, c.gc().CleanedLogs)

		l.stores(survivors(l.all))
		plain.has(plain.all)
		for _, gone := range []string{"first-a", "second-a", "only-b"} {
			require.Empty(c, c.objectsWith(gone), gone)
		}
		info := l.info()
		require.Equal(c, []wpd.LSN{1, 8, 8}, []wpd.LSN{info.First, info.Cleaning.To, info.Tail})
		require.Zero(c, info.Cleaning.UncleanedBytes)
		require.EqualValues(c, l.all[6].Time, info.LastAppend.UnixMicro())
		usage, err := c.node.Client().Usage(c.Context(), "")
		require.NoError(c, err)
		require.Len(c, usage.Logs, 3)
		require.Greater(c, usage.Logs[1].LiveBytes, info.Cleaning.Bytes)
		require.Zero(c, usage.Logs[1].UncleanedBytes)
		require.Zero(c, c.gc().CleanedLogs)

		require.NoError(c, c.node.Client().Delete(c.Context(), "l"))
		_, err = c.node.Client().PurgeTrash(c.Context(), "l", 0)
		require.NoError(c, err)
		require.Zero(c, c.bases())
	})
}

func TestCleanedPositions(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed(t), 0))
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: alwaysDue})
		l.padding = 60_000
		l.fill(20)
		l.padding = 700_000 // a block of two pieces
		l.put("large", "x")
		c.gc()
		l.padding = 0
		l.put("y", "1", "z", "2")
		kept := survivors(l.all)
		for range 60 {
			a, b := l.all[rnd.IntN(len(l.all))], l.all[rnd.IntN(len(l.all))]
			r, from := api.ReadRequest{From: api.FromLSN, Value: uint64(a.LSN)}, a.LSN
			o := offline.ReadOptions{From: from}
			switch rnd.IntN(3) {
			case 0:
				r, from = api.ReadRequest{From: api.FromTime, Time: a.Time}, 0
			case 1:
				r.From, o.Last, from = api.FromLast, r.Value, kept[max(len(kept)-int(r.Value), 0)].LSN
			}
			switch rnd.IntN(3) {
			case 0:
				r.To = b.LSN
			case 1:
				r.Until = b.Time
			}
			want := slices.DeleteFunc(slices.Clone(kept), func(u update) bool {
				return u.LSN < from || u.Time < r.Time || r.To != 0 && u.LSN >= r.To || r.Until != 0 && u.Time >= r.Until
			})
			if r.Limit = rnd.Uint64N(9); r.Limit != 0 {
				want = want[:min(len(want), int(r.Limit))]
			}
			require.Equal(c, want, l.read(r), "%+v", r)
			if o.To, o.Limit = r.To, r.Limit; r.Time == 0 && r.Until == 0 {
				got, _ := l.readOffline(o)
				require.Equal(c, want, got, "%+v", o)
			}
		}
		// Kafka's readers step back into their last chunk.
		stream, next := l.open(api.ReadRequest{}), wpd.LSN(1)
		for _, want := range kept {
			stream.(logservice.Planner).Plan(c.Context(), c, next)
			stream.(logservice.Planner).Plan(c.Context(), c, next)
			stream.(logservice.Planner).Prefetch()
			got, _ := l.take(stream, 1)
			require.Equal(c, want, got[0])
			next = want.LSN + 1
		}
	})
}

func TestCleaningSettings(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		for _, bad := range []api.Compaction{{MinLag: -1}, {MinLag: 2, MaxLag: 1}, {DirtyRatio: 1.1}, {DirtyRatio: math.NaN()}} {
			_, err := c.node.Client().Create(c.Context(), "bad", api.LogConfig{Compaction: bad})
			require.ErrorIs(c, err, api.ErrInvalid)
		}
		settings := api.Compaction{Enabled: true, MinLag: 2 * time.Second, MaxLag: 10 * time.Second}
		l := c.create("l", api.LogConfig{Compaction: settings})
		require.Equal(c, settings, l.info().Config.Compaction)
		cleanedTo := func(after time.Duration, want wpd.LSN, why string) {
			time.Sleep(after)
			c.gc()
			require.Equal(c, want, l.info().Cleaning.To, why)
		}
		l.padding = 1000
		l.fill(5)
		cleanedTo(0, 0, "minimum lag")
		time.Sleep(2 * time.Second)
		l.put("k0", "young")
		cleanedTo(0, 11, "minimum lag")
		l.has(append(survivors(l.all[:10]), l.all[10]))
		cleanedTo(3*time.Second, 11, "dirty ratio")
		cleanedTo(7*time.Second, 12, "maximum lag")
		l.fill(5)
		for _, h := range [][2]wpd.LSN{{3, 12}, {19, 19}, {99, 19}} {
			_, err := l.log().Hold(c.Context(), "h", h[0])
			require.NoError(c, err)
			cleanedTo(2*time.Second, h[1], "hold, then dirty ratio")
			l.hasTable()
		}
	})
}

func TestCleaningInTheBackground(t *testing.T) {
	inCleaning(t, time.Second, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: api.Compaction{Enabled: true, TombstoneAge: 3 * time.Second}})
		l.put("a", "1", "a", "", "b", "2")
		time.Sleep(3 * time.Second)
		l.has(l.all)
		require.NoError(c, c.node.Client().SetGCPaused(c.Context(), true))
		time.Sleep(6 * time.Second)
		l.has(l.all)
		require.NoError(c, c.node.Client().SetGCPaused(c.Context(), false))
		time.Sleep(2 * time.Second)
		l.has(l.all[1:])
		time.Sleep(4 * time.Second)
		l.has(l.all[2:])
		time.Sleep(5 * time.Second)
		var requests blobtest.RequestCounter
		c.p.Faults.Hook(requests.Hook)
		time.Sleep(5 * time.Second)
		require.Zero(c, requests.Load(), "an idle log costs nothing")
	})
}

func TestSmallSegmentsAreCleanedSoon(t *testing.T) {
	inCleaning(t, 0, func(c *cleaning) {
		for name, wait := range map[string]time.Duration{"segment.bytes": 80 * time.Second, "segment.ms": 20 * time.Second} {
			config := topics.Config{LogConfig: api.LogConfig{Compaction: alwaysDue}, Settings: map[string]string{"cleanup.policy": "compact", name: "200"}}
			_, err := node.Router(c.node).Topics().Create(c.Context(), name, 1, config, false)
			require.NoError(c, err)
			l := &keyedLog{cleaning: c, name: name}
			l.fill(3)
			time.Sleep(wait)
			l.has(survivors(l.all))
		}
	})
}

// A reader whose base is replaced gets no entry twice, and the tombstone of every value that it saw.
func TestTombstoneOutlastsReader(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		settings := alwaysDue
		settings.TombstoneAge = 10 * time.Second
		l := c.create("l", api.LogConfig{Compaction: settings})
		l.padding = 100_000
		l.fill(4)
		c.gc()
		l.put("k0", "")
		time.Sleep(11 * time.Second) // the age counts from the cleaning
		stream := l.open(api.ReadRequest{Level: api.Level{Linearizable: true}})
		seen, _ := l.take(stream, 1)
		require.Equal(c, "k0", seen[0].Key)
		for range 3 {
			l.put("k3", "beyond the reader's first end")
			require.EqualValues(c, 1, c.gc().CleanedLogs)
			time.Sleep(3 * time.Second)
		}
		rest, _ := l.take(stream, -1)
		require.Equal(c, append(seen[:1:1], survivors(l.all)...), append(seen, rest...))

		l.put("k1", "", "k2", "")
		time.Sleep(2 * time.Second)
		c.gc()
		l.has(l.all[11:])
		time.Sleep(10 * time.Second)
		c.gc()
		l.stores([]update{l.all[11], l.all[13]}) // the last entry stays
		require.EqualValues(c, 13, l.info().Cleaning.DroppedTombstone)
		require.Zero(c, c.gc().CleanedLogs)
	})
}

func TestCleaningWithTrimsAndRetention(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: alwaysDue})
		l.padding = 100_000
		l.fill(7)
		time.Sleep(5 * time.Second)
		l.put("late", "x")
		c.gc()
		kept := survivors(l.all)
		require.NoError(c, l.log().Trim(c.Context(), 3))
		l.has(kept[1:])
		_, err := l.log().Reader(c.Context(), wpd.From(2))
		require.Equal(c, &api.TrimmedError{LSN: 2, First: 3}, err)
		c.gc()
		require.Empty(c, c.objectsWith("<2>\x00"))

		require.NoError(c, l.log().Configure(c.Context(), func(x *api.LogConfig) { x.RetentionBytes = 450_000 }))
		c.gc()
		l.stores(kept[3:])
		require.NoError(c, l.log().Configure(c.Context(), func(x *api.LogConfig) { x.RetentionAge = 4 * time.Second }))
		c.gc()
		l.has(kept[7:])
		time.Sleep(5 * time.Second)
		c.gc()
		l.stores([]update{})
		require.Zero(c, c.bases())
	})
}

// The node dies at each request of a cycle in turn.
func TestCleanerDiesAtEveryStep(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: alwaysDue})
		unfinished := 0
		for step := int64(1); ; step++ {
			l.fill(2)
			c.gc()
			require.Equal(c, 1, c.bases())
			l.fill(1)
			c.restart()
			var requests atomic.Int64
			p := c.p
			p.Faults.Hook(func(context.Context, blobtest.Op) error {
				if requests.Add(1) == step {
					p.Cut()
					return blobtest.ErrFault
				}
				return nil
			})
			_, err := c.node.Client().RunGC(p.WhenCut())
			require.Error(c, err)
			c.restart()
			l.hasTable()
			if unfinished += c.bases() - 1; l.info().Cleaning.To == l.info().Tail {
				break
			}
		}
		require.NotZero(c, unfinished)
	})
}

// during runs f while a cycle waits to write its new base.
func (c *cleaning) during(f func()) {
	c.p.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
	done, before := make(chan error), c.bases()
	go func() {
		_, err := c.node.Client().RunGC(c.Context())
		done <- err
	}()
	time.Sleep(100 * time.Millisecond)
	require.Equal(c, before+1, c.bases())
	f()
	c.p.Faults.Clear()
	require.NoError(c, <-done)
}

func TestChangesDuringCleaning(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		ctx := c.Context()
		next := func(name string) *keyedLog {
			l := c.create(name, api.LogConfig{Compaction: alwaysDue})
			l.fill(3)
			return l
		}
		l := next("deleted")
		c.during(func() { require.NoError(c, c.node.Client().Delete(ctx, l.name)) })
		l = next("turned-off")
		c.during(func() {
			require.NoError(c, l.log().Configure(ctx, func(x *api.LogConfig) { x.Compaction.Enabled = false }))
		})
		l.has(l.all)
		require.Zero(c, c.bases())
		l = next("trimmed")
		// One run outlasts a trim: without a base, into the base, and past it.
		for _, first := range []wpd.LSN{3, 5, 13} {
			var written uint64
			c.during(func() {
				require.NoError(c, l.log().Trim(ctx, first))
				written = uint64(metadataOf(c.T, saved(c.T, c.p)).HighestLog())
			})
			require.EqualValues(c, written, metadataOf(c.T, saved(c.T, c.p)).HighestLog(), "a second base")
			l.stores(survivors(l.all[first-1:]))
			l.fill(2)
		}
		c.gc()
		l = next("held")
		c.during(func() {
			_, err := l.log().Hold(ctx, "h", 3)
			require.NoError(c, err)
		})
		l.has(l.all[1:])

		// With transactions, a backup gives up on the hanging upload before the cleaner does.
		part := wpd.Part{Log: c.create("atomic", api.LogConfig{}).log(), Entries: []wpd.Entry{{Data: []byte("x")}}}
		other := wpd.Part{Log: c.create("other", api.LogConfig{}).log(), Entries: part.Entries}
		_, err := c.node.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{part, other}})
		require.NoError(c, err)
		l = next("forked")
		var fork *keyedLog
		backup := blobtest.NewMem()
		c.during(func() {
			fork = l.fork("fork")
			_, err := node.Backup(ctx, c.node, node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})})
			require.ErrorIs(c, err, node.ErrBackupNotOneMoment, "it is committed, although the node's upload hangs")
		})
		l.stores(survivors(l.all))
		fork.stores(l.all)
		require.Empty(c, c.recoverFrom(backup))
		l.has(l.all)
		require.Equal(c, 2, c.bases())
	})
}

// The bucket has an attachment from after a cleaning that no checkpoint knows.
func TestRecoveryAfterCleaning(t *testing.T) {
	for _, checkpoints := range []bool{true, false} {
		inCleaning(t, -1, func(c *cleaning) {
			l := c.create("l", api.LogConfig{Compaction: alwaysDue})
			if l.fill(4); checkpoints {
				c.gc()
			}
			l.fill(2)
			before := c.mem.Keys(checkpoint.Prefix)
			c.p.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.PartsPrefix, Hang: true})
			require.NoError(c, c.node.Client().StartGC(c.Context()))
			time.Sleep(time.Second)
			require.EqualValues(c, 13, l.info().Cleaning.To)
			c.restart()
			l.put("new", "1")
			fork := l.fork("fork")
			fork.put("own", "2")
			require.Equal(c, before, c.mem.Keys(checkpoint.Prefix))

			require.Empty(c, c.recoverFrom(c.mem))
			l.hasTable()
			fork.stores(survivors(fork.all))
			c.gc()
			backup := blobtest.NewMem()
			_, err := node.Backup(c.Context(), c.node, node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})})
			require.NoError(c, err)
			require.Empty(c, c.recoverFrom(backup))
			l.stores(survivors(l.all))
			fork.stores(survivors(fork.all))
			require.Equal(c, 2, c.bases())
		})
	}
}

func TestLossIsNeverCleaning(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: alwaysDue})
		l.padding = 270_000 // four blocks fill a fragment
		l.fill(12)
		// without loses the object with an entry for the time of f.
		without := func(lsn int, f func()) {
			stop(c.T, c.p)
			keys := c.objectsWith(fmt.Sprintf("<%d>\x00", lsn))
			require.Len(c, keys, 1)
			object, _ := c.mem.Object(keys[0])
			c.mem.Lose(keys[0])
			c.start()
			f()
			_, err := c.node.Client().RunGC(c.Context())
			require.ErrorContains(c, err, "could not be cleaned")
			require.ErrorContains(c, err, keys[0])
			c.mem.Put(keys[0], object)
		}
		without(4, func() {})
		require.Zero(c, l.info().Cleaning.To)
		c.gc()
		l.padding = 0
		l.put("dirty", "1")
		for _, first := range []int{4, 8} { // the second has the directory too
			without(2*first+2, func() {
				lost := decoder.Range{From: uint64(2*first + 1), To: uint64(2*first + 9)}
				l.stores(slices.Delete(survivors(l.all), first, first+4), lost)
				require.Equal(c, l.all[5:6], l.read(api.ReadRequest{From: api.FromTime, Time: l.all[5].Time, Limit: 1}))
				r, err := offline.Verify(c.Context(), blobstore.New(c.mem, blobstore.Options{}), offline.VerifyOptions{})
				require.NoError(c, err)
				require.True(c, slices.ContainsFunc(r.Problems, func(p offline.Problem) bool {
					return p.Name == "l" && lost == decoder.Range{From: uint64(p.From), To: uint64(p.To)}
				}), "%v", r.Problems)
			})
		}
		require.EqualValues(c, 1, c.gc().CleanedLogs)
		l.has(survivors(l.all))
	})
}

// Reports name the log, not its base. A backup that has copied the loss can be set back, as its manual says.
func TestLostBaseInReportsAndBackups(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l, backup := c.create("l", api.LogConfig{Compaction: alwaysDue}), blobtest.NewMem()
		backUp := func() error {
			_, err := node.Backup(c.Context(), c.node, node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{}), Keep: node.BackupKeepNone})
			return err
		}
		for range 2 {
			l.fill(3)
			c.gc()
			require.NoError(c, backUp())
		}
		l.fill(1)
		c.gc()
		require.True(c, c.mem.Lose(c.objectsWith("<14>")[0]))
		for range 2 {
			require.ErrorContains(c, backUp(), "log l, LSN 1 to 14")
		}
		r, err := offline.Verify(c.Context(), blobstore.New(c.mem, blobstore.Options{}), offline.VerifyOptions{})
		require.NoError(c, err)
		require.Equal(c, []uint64{1, 3}, []uint64{r.Logs, r.Lost})
		require.NotContains(c, fmt.Sprint(r.Problems), "$base")
		require.Equal(c, []adopt.LostRange{{Name: "l", ID: 1, From: 1, To: 15, Cleaned: true}}, c.recoverFrom(c.mem))

		for _, key := range backup.Keys("backup/records/")[3:] {
			backup.Lose(key)
		}
		require.Empty(c, c.recoverFrom(backup))
		l.stores(survivors(l.all[:12]))
	})
}

// An encrypted journal log is cleaned by all nodes at once, taken over, forked and erased.
func TestCleaningInACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := &cleaning{T: t, mem: blobtest.NewMem()}, t.Context()
		x := testcluster.New(t, 3, testcluster.WithStore(c.mem), testcluster.WithEncryption(),
			testcluster.WithConfig(func(_ int, c *node.Config) { c.GC.Interval = -1 }))
		c.node = x.Node(0).Node()
		l := c.create("l", api.LogConfig{Compaction: alwaysDue, Encrypt: true, Durability: api.DurabilityJournal})
		for round := range 3 {
			l.fill(3)
			l.put("secret-key", "secret-value")
			var wg sync.WaitGroup
			var cleaned atomic.Uint64
			for _, i := range x.Up() {
				wg.Go(func() {
					r, err := x.Node(i).Node().Client().RunGC(ctx)
					if cleaned.Add(r.CleanedLogs); err != nil && !strings.Contains(err.Error(), "collection point") { // another node has collected it
						t.Error(err)
					}
				})
			}
			wg.Wait()
			require.EqualValues(t, 1, cleaned.Load())
			if round == 1 {
				x.Kill(x.Writer("l"))
				time.Sleep(10 * time.Second)
			}
			for _, i := range x.Up() {
				c.node = x.Node(i).Node()
				l.has(survivors(l.all))
			}
		}
		require.Empty(t, c.objectsWith("secret-"))
		_, err := l.log().Fork(ctx, "early", wpd.ForkOptions{At: 3})
		require.ErrorContains(t, err, "fork it at LSN 22 or later")
		fork := l.fork("fork")
		l.fill(3)
		c.gc()
		require.ErrorContains(t, c.node.Client().Erase(ctx, "l"), "a fork")
		require.NoError(t, c.node.Client().Delete(ctx, "l"))
		c.gc()
		fork.has(survivors(fork.all))
		require.Len(t, fork.info().Keys, 2)
		fork.fill(1)
		c.gc()
		fork.has(survivors(fork.all))
		require.Len(t, fork.info().Keys, 1)
		require.NoError(t, c.node.Client().Erase(ctx, "fork"))
		require.Zero(t, c.bases())
	})
}

// The cleaner reads at the rate limit, and takes minutes for its table.
func TestSpaceIsFreedDuringACleaning(t *testing.T) {
	for name, interval := range map[string]time.Duration{"background": 5 * time.Second, "on request": -1} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := &cleaning{T: t, mem: blobtest.NewMem()}
				c.w = worldOn(t, c.mem)
				c.w.Config.GC = node.GCConfig{Interval: interval, CompactionBytesPerSec: 256 << 10}
				c.start()
				table := c.create("table", api.LogConfig{Compaction: alwaysDue})
				table.padding = 600_000 // compaction leaves such fragments alone
				table.fill(16)
				require.NoError(c, c.node.Client().StartGC(c.Context()))
				time.Sleep(time.Second)

				events := c.create("events", api.LogConfig{RetentionAge: time.Second, Dedicated: true})
				events.put("", "expires")
				require.NotEmpty(c, c.objectsWith("expires"))
				require.NoError(c, c.node.Logs().Release(c.Context(), events.log().ID()))
				time.Sleep(2 * time.Second)
				if interval < 0 {
					require.NoError(c, c.node.Client().StartGC(c.Context()))
				}
				time.Sleep(20 * time.Second)
				require.Zero(c, table.info().Cleaning.To, "the cleaning still runs")
				require.Empty(c, c.objectsWith("expires"))

				c.gc()
				table.has(survivors(table.all))
			})
		})
	}
}
