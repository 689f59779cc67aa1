package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// trashAt talks to one node.
func (w *cursorWorld) trashAt(i int) logservice.Trash {
	s, err := client.Dial(w.ctx, client.Config{Addrs: []string{w.Node(i).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial})
	require.NoError(w, err)
	w.Cleanup(func() { require.NoError(w, s.Close()) })
	return s
}

// undo restores "orders" through a node, and makes the result the world's log.
func (w *cursorWorld) undo(at int, as string) api.TrashRestored {
	w.Helper()
	restored, err := w.trashAt(at).RestoreTrash(w.ctx, api.TrashRestore{Name: "orders", As: as})
	require.NoError(w, err)
	w.log, err = w.Node(at).Client().Log(w.ctx, restored.Name)
	require.NoError(w, err)
	return restored
}

func (w *cursorWorld) set(name string, next wpd.LSN, hold bool) {
	w.Helper()
	_, err := w.log.SetCursor(w.ctx, name, wpd.From(next))
	require.NoError(w, err)
	_, err = w.log.HoldCursor(w.ctx, name, hold)
	require.NoError(w, err)
}

func (w *cursorWorld) positions() map[string]wpd.LSN {
	w.Helper()
	all := map[string]wpd.LSN{}
	for c, err := range w.log.Cursors(w.ctx) {
		require.NoError(w, err)
		all[c.Name] = c.Next
	}
	return all
}

func (w *cursorWorld) cursorShards() (names []string) {
	w.view(func(s *fsm.State) {
		for l := range s.Logs("") {
			if strings.HasPrefix(l.Name, "$cursors/") || strings.HasPrefix(l.Name, "$groups/") {
				names = append(names, l.Name)
			}
		}
	})
	return names
}

func TestCursorsComeBackWithTheirLog(t *testing.T) {
	inCursorWorld(t, 3, nil, func(w *cursorWorld) {
		w.set("billing", 4, true)
		w.set("search", 9, false)
		w.moveShard(0)
		require.NoError(w, w.log.Release(w.ctx, w.info().Holds[0].Name))
		require.NoError(w, w.Client().Delete(w.ctx, "orders"))
		var err error
		w.log, err = w.Client().Create(w.ctx, "orders", wpd.LogConfig{})
		require.NoError(w, err)
		require.Empty(w, w.positions())
		w.Kill(0)

		restored := w.undo(1, "old")
		require.Equal(w, 2, restored.Cursors)
		require.Empty(w, restored.Warnings)
		require.Equal(w, map[string]wpd.LSN{"billing": 4, "search": 9}, w.positions())
		require.True(w, w.cursor("billing").Hold)
		require.EqualValues(w, 4, requireType[*api.HeldError](w, w.log.Trim(w.ctx, 8)).Hold.From)
		require.NoError(w, w.open(w.log, "billing").CommitTo(w.ctx, 8))
		w.gc()
		require.NoError(w, w.log.Trim(w.ctx, 8), "the hold follows the cursor")
	})
}

func TestAnItemHasTheCursorsOfItsTime(t *testing.T) {
	inCursorWorld(t, 1, nil, func(w *cursorWorld) {
		require.NoError(w, w.Client().Service().Trim(w.ctx, logservice.Trim{Log: w.log.ID(), Before: 2, Keep: true}))
		original := w.log
		require.Zero(w, w.undo(0, "without").Cursors)
		require.Empty(w, w.cursorShards())

		w.log = original
		w.set("billing", 3, false)
		require.NoError(w, w.Client().Service().Trim(w.ctx, logservice.Trim{Log: w.log.ID(), Before: 8, Keep: true}))
		w.set("late", 9, false)
		for i := range 40 { // until the shard has a new snapshot
			w.set("billing", wpd.LSN(8+i%2), false)
		}
		w.Stop(0)
		w.Start(0)
		w.undo(0, "old")
		require.Equal(w, map[string]wpd.LSN{"billing": 3}, w.positions())
		require.Len(w, w.cursorShards(), 2)
	})
}

func TestAnInterruptedRestoreHasItsCursors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		faults := blobtest.NewFaults(blobtest.NewMem())
		w := &cursorWorld{T: t, Cluster: testcluster.New(t, 3, testcluster.WithStore(faults)), ctx: t.Context()}
		var err error
		w.log, err = w.Client().Create(w.ctx, "orders", wpd.LogConfig{})
		require.NoError(w, err)
		w.add(10)
		w.set("billing", 4, false)
		w.set("deleted", 5, false)
		require.NoError(w, w.Client().Delete(w.ctx, "orders"))
		checkpoints := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "checkpoints/", Hang: true})
		first := w.trashAt(0)
		var restoring sync.WaitGroup
		restoring.Go(func() {
			_, err := first.RestoreTrash(w.ctx, api.TrashRestore{Name: "orders"})
			assert.Error(w, err)
		})
		w.Await("the restored log", func() bool {
			l, err := w.Node(1).Client().Log(w.ctx, "orders")
			return err == nil && l.ID() != w.log.ID() // the node may not know of the deletion yet
		})
		w.Kill(0)
		restoring.Wait()
		checkpoints.Remove()
		checkpoints.Release()

		w.log = w.at(1)
		r := w.open(w.log, "billing")
		require.EqualValues(w, 4, r.Position())
		require.NoError(w, r.CommitTo(w.ctx, 7))
		require.NoError(w, w.log.DeleteCursor(w.ctx, "deleted"))
		require.Equal(w, 2, w.undo(2, "").Cursors)
		require.Equal(w, map[string]wpd.LSN{"billing": 7}, w.positions())
	})
}

func TestARestoreThatIsNeverFinished(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const cycle = time.Minute
		faults := blobtest.NewFaults(blobtest.NewMem())
		c := testcluster.New(t, 1, testcluster.WithStore(faults), testcluster.WithConfig(func(_ int, c *node.Config) { c.GC.Interval = cycle }))
		w := &cursorWorld{T: t, Cluster: c, ctx: t.Context()}
		var err error
		w.log, err = w.Client().Create(w.ctx, "orders", wpd.LogConfig{RetentionAge: 3 * cycle})
		require.NoError(w, err)
		w.add(10)
		w.set("billing", 4, true)
		require.NoError(w, w.Client().Service().Trim(w.ctx, logservice.Trim{Log: w.log.ID(), Before: 2, Keep: true}))
		checkpoints := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "checkpoints/", Before: blobtest.ErrFault})
		_, err = w.trashAt(0).RestoreTrash(w.ctx, api.TrashRestore{Name: "orders", As: "old"})
		require.ErrorIs(w, err, api.ErrUncertain)
		checkpoints.Remove()

		time.Sleep(5 * cycle)
		require.EqualValues(w, 4, w.info().First, "retention has run")
		w.log, err = w.Client().Log(w.ctx, "old")
		require.NoError(w, err)
		require.EqualValues(w, 1, w.info().First)
		_, err = w.Client().EmptyTrash(w.ctx)
		require.NoError(w, err)
		w.gc()
		require.EqualValues(w, 4, w.info().First)
		require.Equal(w, map[string]wpd.LSN{"billing": 4}, w.positions())
	})
}

func TestRestoreOfMoreCursorsThanAPage(t *testing.T) {
	testenv.FullOnly(t, "it takes 5,000 calls")
	inCursorWorld(t, 1, nil, func(w *cursorWorld) {
		const count = 5000
		for some := range slices.Chunk(make([]struct{}, count), 500) {
			first := len(w.positions())
			var setting sync.WaitGroup
			for i := range some {
				setting.Go(func() {
					_, err := w.log.SetCursor(w.ctx, fmt.Sprint("c", first+i), wpd.Earliest)
					assert.NoError(w, err)
				})
			}
			setting.Wait()
		}
		require.NoError(w, w.Client().Delete(w.ctx, "orders"))
		require.Equal(w, count, w.undo(0, "").Cursors)
		require.Len(w, w.positions(), count)
	})
}
