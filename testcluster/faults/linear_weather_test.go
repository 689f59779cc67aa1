package faults

import (
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// weather is what happens to a cluster of three while clients make their calls.
type weather struct {
	*testcluster.Cluster
	rnd  *rand.Rand
	over <-chan struct{} // closed once it has lasted long enough
	hits int             // requests to the store that were faulty
}

// rage lets one thing after the other happen, in all kinds of orders, until it
// is over. Then nothing is wrong any more.
func (w *weather) rage() {
	events := []func(int){w.kill, w.killAll, w.pause, w.isolate, w.depose, w.failStore, w.delayCreates}
	for {
		for _, i := range w.rnd.Perm(len(events)) {
			if !w.lasts(time.Second / 2) {
				return
			}
			events[i](w.rnd.IntN(3))
		}
	}
}

// lasts waits, for up to twice as long at most, and says whether the weather
// goes on.
func (w *weather) lasts(about time.Duration) bool {
	t := time.NewTimer(time.Duration(w.rnd.Int64N(int64(2 * about))))
	defer t.Stop()
	select {
	case <-w.over:
		return false
	case <-t.C:
		return true
	}
}

// lease is about as long as it takes until others take over, or a bit less.
const lease = node.LeaseTTLDefault

func (w *weather) kill(i int) {
	w.Kill(i)
	w.lasts(lease)
	w.Start(i)
}

// killAll leaves entries that are not uploaded on the disks alone.
func (w *weather) killAll(int) {
	w.Kill(w.All()...)
	w.Start(w.All()...)
}

func (w *weather) pause(i int) {
	w.Pause(i)
	w.lasts(lease)
	w.Resume(i)
}

// isolate cuts a node off from its peers, and maybe from the store.
func (w *weather) isolate(i int) {
	others := w.Names((i+1)%3, (i+2)%3)
	if w.rnd.IntN(2) == 0 {
		others = append(others, testcluster.StoreHost)
	}
	w.Partition(w.Names(i), others)
	w.lasts(lease)
	w.Heal()
}

// depose drops all that the leader sends to its peers. It still hears them.
func (w *weather) depose(int) {
	i := w.Leader()
	for _, other := range w.Names((i+1)%3, (i+2)%3) {
		w.Cut(testcluster.Stalled, w.Names(i)[0], other)
	}
	w.lasts(lease)
	w.Heal()
}

// failStore fails creates, some of them after they were applied.
func (w *weather) failStore(i int) {
	for _, f := range []blobtest.Fault{{After: blobtest.ErrFault}, {Before: blobtest.ErrFault}, {Delay: lease}} {
		f.Kind, f.Skip, f.Count = blobtest.Create, w.rnd.IntN(4), 1+w.rnd.IntN(4)
		rule := w.Node(i).Faults.Add(f)
		defer func() {
			rule.Remove()
			w.hits += rule.Hits()
		}()
	}
	w.lasts(lease / 3)
}

// delayCreates has creates land long after they were sent. The node is isolated meanwhile, so
// another node may write its logs by then.
func (w *weather) delayCreates(i int) {
	rule := w.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Late: true, Count: 2})
	w.lasts(lease / 30)
	w.isolate(i)
	rule.Release()
	rule.Remove()
	w.hits += rule.Hits()
}
