package node_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// trashCycle is the interval of collection in these tests. Unlike RunGC, those cycles spare the trash.
const trashCycle = time.Minute

// collectInBackground lets enough cycles pass to delete all that nothing needs.
func (c *cleaning) collectInBackground() {
	c.restart() // the sealed chain can be compacted whole
	time.Sleep(5 * trashCycle)
}

// undo restores the newest item of the log under a name, and returns that log with the entries that it must have.
func (l *keyedLog) undo(as string, want []update) *keyedLog {
	l.Helper()
	_, err := node.Router(l.node).RestoreTrash(l.Context(), api.TrashRestore{Name: l.name, As: as})
	require.NoError(l, err)
	return &keyedLog{l.cleaning, as, l.padding, want}
}

func (c *cleaning) trashed() []api.TrashItem {
	items, err := node.Router(c.node).ListTrash(c.Context(), logservice.TrashListing{})
	require.NoError(c, err)
	return items
}

func TestUndoOutlastsCollectionAndRecovery(t *testing.T) {
	configure := func(change func(*api.LogConfig)) func(*keyedLog) error {
		return func(l *keyedLog) error { return l.log().Configure(l.Context(), change) }
	}
	for reason, mistake := range map[api.TrashReason]func(*keyedLog) error{
		api.TrashDeleted: func(l *keyedLog) error { return l.node.Client().Delete(l.Context(), l.name) },
		api.TrashTrimmed: func(l *keyedLog) error {
			return l.node.Client().Service().Trim(l.Context(), logservice.Trim{Log: l.log().ID(), Before: 9, Keep: true})
		},
		api.TrashRetention:  configure(func(c *api.LogConfig) { c.RetentionAge = time.Second }),
		api.TrashCompaction: configure(func(c *api.LogConfig) { c.Compaction = api.Compaction{Enabled: true, MaxLag: trashCycle} }),
	} {
		t.Run(string(reason), func(t *testing.T) {
			inCleaning(t, trashCycle, func(c *cleaning) {
				t := c.T
				l := c.create("a", api.LogConfig{RetentionAge: 1000 * time.Hour})
				l.fill(5)
				require.NoError(t, l.log().Trim(t.Context(), 2))
				require.Empty(t, c.trashed(), "a program's trim is routine")
				want := l.read(api.ReadRequest{})
				config := l.info().Config

				require.NoError(t, mistake(l))
				if reason != api.TrashDeleted {
					l.put("k", "later")
					want = append(want, l.all[len(l.all)-1])
				}
				c.collectInBackground()
				if reason != api.TrashDeleted {
					require.NotContains(t, l.read(api.ReadRequest{}), want[1], "the mistake has taken effect")
					_, err := node.Router(c.node).RestoreTrash(t.Context(), api.TrashRestore{Name: "a"})
					require.ErrorIs(t, err, api.ErrExists)
				}
				require.Empty(t, c.recoverFrom(c.mem.Clone()))
				require.Len(t, c.trashed(), 1)
				require.Equal(t, reason, c.trashed()[0].Reason)

				restored := l.undo("b", want)
				require.Empty(t, c.trashed())
				require.Equal(t, config, restored.info().Config)
				require.Empty(t, c.recoverFrom(c.mem.Clone()), "the bucket knows of the restore at once")
				restored.put("k", "next")
				require.EqualValues(t, len(l.all)+1, restored.all[len(want)].LSN)
				c.gc()
				restored.has(restored.all)
			})
		})
	}
}

func TestUndoHasWhatAWrongSettingReleasedLater(t *testing.T) {
	for name, mistake := range map[string]func(*api.LogConfig){
		"retention":  func(c *api.LogConfig) { c.RetentionAge = time.Second },
		"compaction": func(c *api.LogConfig) { c.Compaction = api.Compaction{Enabled: true, MaxLag: trashCycle} },
	} {
		t.Run(name, func(t *testing.T) {
			inCleaning(t, trashCycle, func(c *cleaning) {
				l := c.create("a", api.LogConfig{})
				l.fill(1)
				require.NoError(c, l.log().Configure(c.Context(), mistake))
				for range 4 {
					l.fill(1)
					c.collectInBackground()
				}
				require.NotContains(c, l.read(api.ReadRequest{}), l.all[2], "the setting has released a later entry")
				l.fill(1)
				require.Empty(c, c.recoverFrom(c.mem.Clone()))
				l.fill(1)
				l.undo("b", l.all).stores(l.all)
			})
		})
	}
}

func TestUndoOfACleanedLogAndItsFork(t *testing.T) {
	inCleaning(t, trashCycle, func(c *cleaning) {
		t := c.T
		l := c.create("a", api.LogConfig{Compaction: alwaysDue})
		l.fill(5)
		c.gc()
		require.Equal(t, 1, c.bases())
		l.put("x", "1")
		fork := l.fork("b")
		fork.put("y", "2")
		bound := l.log()
		require.NoError(t, c.node.Client().Delete(t.Context(), "a"))
		require.NoError(t, c.node.Client().Delete(t.Context(), "b"))
		c.create("a", api.LogConfig{}).put("z", "of the new log")
		require.NoError(t, c.node.Client().Delete(t.Context(), "a"))
		c.collectInBackground()

		fork.undo("b", fork.all).hasTable()
		restored, err := node.Router(c.node).RestoreTrash(t.Context(), api.TrashRestore{Name: "a", ID: c.trashed()[0].ID})
		require.NoError(t, err)
		require.Equal(t, []wpd.LSN{12}, restored.Tails)
		l.hasTable()
		_, err = node.Router(c.node).Info(t.Context(), bound.ID(), api.WithSizes)
		require.ErrorIs(t, err, api.ErrDeleted)
	})
}

func TestUndoPausesRetentionOfExpiredEntries(t *testing.T) {
	inCleaning(t, trashCycle, func(c *cleaning) {
		t := c.T
		l := c.create("a", api.LogConfig{RetentionAge: 2 * trashCycle})
		l.fill(2)
		time.Sleep(3 * trashCycle / 2)
		l.put("k", "young enough")
		require.NoError(t, c.node.Client().Delete(t.Context(), "a"))
		time.Sleep(trashCycle)
		restored, err := node.Router(c.node).RestoreTrash(t.Context(), api.TrashRestore{Name: "a"})
		require.NoError(t, err)
		require.Contains(t, restored.Warnings[0], "retention is paused")
		c.gc()
		l.has(l.all)
	})
}

// Each partition has its writer at another node, and gets appends until it is deleted. No node is asked for a tail.
func TestUndoHasEveryAcknowledgedEntry(t *testing.T) {
	for _, durability := range []api.Durability{api.DurabilityBucket, api.DurabilityJournal} {
		for _, kill := range []bool{false, true} {
			t.Run(fmt.Sprint(durability, " kill=", kill), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { undoUnderLoad(t, durability, kill) })
			})
		}
	}
}

func undoUnderLoad(t *testing.T, durability api.Durability, kill bool) {
	ctx := t.Context()
	link := testcluster.Link{Delay: time.Millisecond, Jitter: 3 * time.Millisecond}
	c := testcluster.New(t, 3, testcluster.WithLinks(link, link), testcluster.WithConfig(func(_ int, c *node.Config) { c.Log.UploadInterval = time.Minute }))
	router := node.Router(c.Node(0).Node())
	_, err := router.Topics().Create(ctx, "t", 3, topics.Config{LogConfig: api.LogConfig{Durability: durability}}, false)
	require.NoError(t, err)
	acked := make([]wpd.LSN, 3)
	var writers sync.WaitGroup
	for p := range acked {
		_, err := c.Node(p).Node().MoveLog(ctx, fsm.PartitionName("t", p), c.Node(p).Name)
		require.NoError(t, err)
		log, err := c.Client().Log(ctx, fsm.PartitionName("t", p))
		require.NoError(t, err)
		out, err := log.Writer(ctx)
		require.NoError(t, err)
		writers.Go(func() {
			defer out.Close() //nolint:errcheck // it repeats the error of the last append
			for {
				lsn, err := out.Append(ctx, fmt.Append(nil, acked[p]+1))
				if err != nil {
					return
				}
				acked[p] = lsn
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	require.NoError(t, router.Topics().Delete(ctx, "t"))
	writers.Wait()
	if kill {
		victim := 1
		if c.Leader() == victim { // a restore is not repeated by itself after an election
			victim = 2
		}
		c.Kill(victim)
	}

	restored, err := router.RestoreTrash(ctx, api.TrashRestore{Name: "t"})
	require.NoError(t, err)
	for p, last := range acked {
		require.Positive(t, last)
		require.Greater(t, restored.Tails[p], last)
		log, err := c.Node(0).Client().Log(ctx, fsm.PartitionName("t", p))
		require.NoError(t, err)
		next := wpd.LSN(1)
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(next), string(e.Data))
			next++
		}
		require.Equal(t, restored.Tails[p], next)
	}
}

func TestErasureTakesTheTrashWithIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := testcluster.New(t, 1, testcluster.WithEncryption())
		c := &cleaning{T: t, node: w.Node(0).Node()}
		client := c.node.Client()
		l := c.create("a", api.LogConfig{Encrypt: true, Compaction: alwaysDue})
		l.fill(2)
		c.gc()
		key := l.info().Keys[0]

		require.NoError(t, l.node.Client().Service().Trim(ctx, logservice.Trim{Log: l.log().ID(), Before: 3, Keep: true}))
		beside := l.undo("b", survivors(l.all))
		beside.has(beside.all)
		require.Equal(t, key, beside.info().Keys[1], "it shares the entries, and has a key of its own")
		require.ErrorContains(t, client.Erase(ctx, "a"), "a fork")
		require.NoError(t, client.Delete(ctx, "b"))

		require.NoError(t, client.Delete(ctx, "a"))
		l.undo("a", nil).has(survivors(l.all)[1:])
		require.Equal(t, key, l.info().Keys[0], "so an erasure destroys the key of its entries")
		require.Len(t, c.trashed(), 1)
		require.NoError(t, client.Erase(ctx, "a"))
		require.Empty(t, c.trashed())
		require.Zero(t, c.bases())

		other := c.create("c", api.LogConfig{Encrypt: true})
		key = other.info().Keys[0]
		require.NoError(t, client.Delete(ctx, "c"))
		require.NoError(t, node.Router(c.node).EraseKey(ctx, keys.ID(key)))
		require.Empty(t, c.trashed())
	})
}

// It logs the figure of docs/reference/benchmarks.md, since a benchmark cannot run on fake time.
func TestUndoOfAThousandPartitionsCopiesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		mem := blobtest.NewMem()
		cloud := blobtest.NewFaults(blobtest.LikeS3(mem, 1))
		open := func(dir string) *node.Node {
			n, err := node.Open(ctx, node.Config{Store: blobstore.New(cloud, blobstore.Options{}), DataDir: dir, NoSync: true})
			require.NoError(t, err)
			return n
		}
		dir := t.TempDir()
		n := open(dir)
		topic, err := node.Router(n).Topics().Create(ctx, "t", 1000, topics.Config{}, false)
		require.NoError(t, err)
		var appends sync.WaitGroup
		for _, p := range topic.Partitions {
			appends.Go(func() { (&keyedLog{cleaning: &cleaning{T: t, node: n}, name: p.Name}).put("k", "the value") })
		}
		appends.Wait()
		require.NoError(t, node.Router(n).Topics().Delete(ctx, "t"))
		require.NoError(t, n.Close())
		n = open(dir)
		defer func() { require.NoError(t, n.Close()) }()
		c := &cleaning{T: t, mem: mem, node: n}
		before := c.objectsWith("the value")

		var mu sync.Mutex
		requests := 0
		cloud.Hook(func(context.Context, blobtest.Op) error {
			mu.Lock()
			defer mu.Unlock()
			requests++
			return nil
		})
		began := time.Now()
		restored, err := node.Router(n).RestoreTrash(ctx, api.TrashRestore{Name: "t"})
		require.NoError(t, err)
		mu.Lock()
		t.Logf("the restore took %v and %d requests", time.Since(began), requests)
		require.Less(t, requests, 50)
		mu.Unlock()
		require.Equal(t, before, c.objectsWith("the value"))
		for _, tail := range restored.Tails {
			require.EqualValues(t, 2, tail)
		}
		require.Len(t, restored.Tails, 1000)
	})
}
