package scrub_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/wal/scrub"
)

// follower is the metadata of a node that lags behind until it asks the leader.
type follower struct {
	leader *chaintest.World
	old    atomic.Pointer[fsm.State] // nil: it has caught up
	// deposed says that Confirm succeeds without catching up, so only the bucket shows the later checkpoints.
	deposed atomic.Bool
}

// newFollower returns a follower that has the present state.
func (w *world) newFollower() *follower {
	var snapshot bytes.Buffer
	require.NoError(w.t, w.Snapshot(w.t.Context(), &snapshot))
	state, err := fsm.Restore(&snapshot, nil)
	require.NoError(w.t, err)
	f := &follower{leader: w.World}
	f.old.Store(state)
	return f
}

func (f *follower) FreezeApplied() (frozen *fsm.Frozen, _ error) {
	f.View(func(s *fsm.State) { frozen = s.Freeze() })
	return frozen, nil
}

func (f *follower) View(view func(*fsm.State)) {
	if old := f.old.Load(); old != nil {
		view(old)
		return
	}
	f.leader.View(view)
}

func (f *follower) Confirm(context.Context) error {
	if !f.deposed.Load() {
		f.old.Store(nil)
	}
	return nil
}

func TestCollectedObjectsAreNotLost(t *testing.T) {
	for _, retired := range []bool{false, true} {
		for _, next := range []string{"fragment", "index"} {
			t.Run(fmt.Sprintf("retired=%v/before the %s", retired, next), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					w.Seal()
					pauseAt := key(6)
					if next == "index" {
						pauseAt = w.Chain().Cuts[1].Index.Key
					}
					paused, resume := make(chan struct{}), make(chan struct{})
					pause := sync.OnceFunc(func() {
						close(paused)
						select {
						case <-resume:
						case <-t.Context().Done():
						}
					})
					meta := w.newFollower()
					meta.deposed.Store(true)
					x := w.start(func(c *scrub.Config) { c.Meta = meta }, beforeRead(func(key string) {
						if key == pauseAt {
							pause()
						}
					}))

					<-paused
					if retired {
						w.Must(fsm.NewDeleteLog(w.log))
					}
					w.collect()
					require.Equal(t, retired, w.Chain().Retired)
					require.NotContains(t, w.Mem.Keys(""), pauseAt)
					close(resume)
					time.Sleep(5 * time.Minute)
					requireHealthy(t, x.Status())
					require.Zero(t, x.Status().Passes)

					meta.deposed.Store(false)
					requireHealthy(t, x.nextPass())
					require.Subset(t, x.store.read(""), w.Mem.Keys(fragment.PacksPrefix()))
				})
			})
		}
	}
}

func TestChainThatOnlyTheLeaderKnowsIsNotForeign(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		meta := w.newFollower()
		w.addSealedChain(w.Identity())
		requireHealthy(t, w.start(func(c *scrub.Config) { c.Meta = meta }).nextPass())
	})
}

func TestFindsDamageInACompactedChain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		w.collect()
		x := w.start()
		requireHealthy(t, x.nextPass())

		objects := w.Mem.Keys(fragment.PacksPrefix())
		require.Len(t, objects, 3, "a pack and two copies of the index")
		pack := objects[0]
		entries := map[string]string{pack: " log1 [1, 13)"}
		for _, lost := range append(objects, key(0), key(13)) {
			restore := w.lose(lost)
			require.Equal(t, []string{"missing " + lost + entries[lost]}, problems(x.nextPass()))
			restore()
		}
		w.corrupt(pack, "1/7")
		require.Equal(t, []string{"corrupt " + pack + entries[pack]}, problems(x.nextPass()))
	})
}

func TestRetiredChainIsNotRead(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		w.Must(fsm.NewDeleteLog(w.log))
		w.collect()
		x := w.start()
		status := x.nextPass()
		requireHealthy(t, status)
		require.Zero(t, status.ObjectsOf)
		require.Empty(t, x.store.read(""))
	})
}
