package e2e

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// await looks at a log after each signal, until the answer is the wanted one.
func (w *topicWorld) await(watcher topics.Watcher, log fragment.LogID, wanted func(topics.Bounds, error) bool) {
	w.Helper()
	for !wanted(watcher.Bounds(w.Context(), log)) {
		select {
		case <-watcher.Changed():
		case <-time.After(time.Minute):
			w.Fatalf("no signal for log %d", log)
		}
	}
}

// Appends race a watcher's registrations on 1,000 logs.
func TestNoWakeUpIsLost(t *testing.T) {
	t.Parallel()
	inTopicWorld(t, 1, func(w *topicWorld) {
		partitions := w.create("t", 1000, api.DurabilityBucket).Partitions
		watcher := w.at(0).Watch()
		defer watcher.Close()
		for round := range fragment.LSN(3) {
			var appending sync.WaitGroup
			for _, p := range partitions {
				appending.Go(func() {
					time.Sleep(rand.N(10 * time.Millisecond))
					w.send(0, records(p.Log, topics.Producer{ID: -1}, 1))()
				})
			}
			for behind := true; behind; {
				behind = false
				for _, p := range partitions {
					b, err := watcher.Bounds(w.Context(), p.Log)
					require.NoError(w, err)
					behind = behind || b.Tail != round+2
				}
				if behind {
					select {
					case <-watcher.Changed():
					case <-time.After(time.Minute):
						w.Fatalf("round %d: a wake-up was lost", round)
					}
				}
			}
			appending.Wait()
		}

		// While nothing happens, nothing is signalled and nothing is read.
		for quiet := false; !quiet; {
			for _, p := range partitions {
				_, err := watcher.Bounds(w.Context(), p.Log)
				require.NoError(w, err)
			}
			var requests blobtest.RequestCounter
			w.Node(0).Faults.Hook(requests.Hook)
			select {
			case <-watcher.Changed():
			case <-time.After(10 * time.Second):
				quiet = true
				require.Zero(w, requests.Load())
			}
		}
	})
}

// A watcher hears of what other nodes do to a log, and of its own node being cut off.
func TestWatcherHearsOfChanges(t *testing.T) {
	inTopicWorld(t, 3, func(w *topicWorld) {
		partitions := w.create("t", 3, api.DurabilityBucket).Partitions
		here, free, deleted := partitions[0].Log, partitions[1].Log, partitions[2].Log
		require.NoError(w, w.store(0, here, topics.Producer{ID: 7}, 5).err)
		watcher := w.at(0).Watch()
		defer watcher.Close()
		is := func(want topics.Bounds) func(topics.Bounds, error) bool {
			return func(b topics.Bounds, err error) bool { return err == nil && b == want }
		}
		fails := func(want error) func(topics.Bounds, error) bool {
			return func(_ topics.Bounds, err error) bool { return isAny(err, want) }
		}
		w.await(watcher, here, is(topics.Bounds{First: 1, Tail: 6}))
		w.await(watcher, free, is(topics.Bounds{First: 1, Tail: 1}))
		w.await(watcher, deleted, is(topics.Bounds{First: 1, Tail: 1}))

		require.NoError(w, w.Node(1).Node().Logs().Trim(w.Context(), logservice.Trim{Log: here, Before: 3}))
		w.await(watcher, here, is(topics.Bounds{First: 3, Tail: 6}))
		w.warm(1, free, api.DurabilityBucket)
		w.await(watcher, free, fails(api.ErrMoved))
		w.isolate(0)
		w.await(watcher, here, fails(api.ErrUnavailable))
		w.Heal()
		w.AwaitReady()
		w.await(watcher, deleted, is(topics.Bounds{First: 1, Tail: 1}))
		_, err := w.at(2).Drop(w.Context(), "t")
		require.NoError(w, err)
		w.await(watcher, deleted, fails(api.ErrDeleted))
	})
}
