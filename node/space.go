package node

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/wal/api"
)

// spaceRetry is when a batch that a node has no space for is sent again.
const spaceRetry = time.Second

// admit refuses batches while the disk of the data directory is nearly full.
func (n *Node) admit() error {
	if err := spaceRefusal(n); err != nil {
		return &api.BusyError{What: "node " + n.member.Name() + " takes no writes: " + err.Error(), RetryAfter: spaceRetry}
	}
	return nil
}

// spaceRefusal is Member.Space, with advice on a trash that the node will not purge by itself.
func spaceRefusal(n *Node) error {
	err := n.member.Space()
	if err == nil || !errs.Has[*cluster.SpaceError](err) || !n.gcOpen.Load() {
		return err
	}
	items, _ := n.gc.Trash()
	switch {
	case items == 0:
		return err
	case n.reserve.SeemsApart():
		return fmt.Errorf("%w; if the bucket is on it too, %s", err, trashAdvice)
	case n.cfg.GC.Interval < 0 && n.reserve.NearlyFull():
		return fmt.Errorf("%w; %s", err, trashAdvice)
	}
	return n.gc.AdviseTrash(err)
}

const trashAdvice = "deleted logs keep their space in the trash until wpd gc run --keep-trash=false purges it"

// reserveSpace returns the view of the bucket that keeps space for garbage collection.
func (n *Node) reserveSpace(b *blobstore.Bucket) *blobstore.Bucket {
	b, n.reserve = reserve.Wrap(b, reserve.Config{
		Awaited: n.awaitedByCut, HoldsBase: n.holdsBase, IsOpen: func(e fragment.Epoch) bool { return chainIsOpen(n, e) },
		Yields:  func(e fragment.Epoch) int64 { return yieldsToJournals(n, e) },
		DataDir: n.cfg.DataDir, MinFree: n.cfg.minFree(), Shared: n.cfg.Cluster.on(), Logger: n.cfg.Logger,
		DataDirFull: func() error { return dataDirFull(n.member) }, // the member opens later
	})
	n.closers = append(n.closers, func(context.Context) error { return n.reserve.Release() })
	return b
}

func chainIsOpen(n *Node, e fragment.Epoch) (open bool) {
	if n.router.Local() == nil {
		return false
	}
	n.member.View(func(m *fsm.State) {
		c, ok := m.Chain(e)
		open = ok && c.State == fsm.ChainOpen
	})
	return open
}

// yieldsToJournals returns the bytes that wait in journals for their upload, or 0 if the chain is a journal chain itself.
func yieldsToJournals(n *Node, e fragment.Epoch) int64 {
	var journaled bool
	n.member.View(func(m *fsm.State) {
		c, ok := m.Chain(e)
		journaled = ok && c.Kind == fsm.KindJournal
	})
	if journaled {
		return 0
	}
	return n.journals.store.Stats().PendingBytes
}

// holdsBase reports whether a chain is dedicated to the output of a cleaning.
func (n *Node) holdsBase(e fragment.Epoch) (holds bool) {
	if n.router.Local() == nil {
		return false
	}
	n.member.View(func(m *fsm.State) {
		if c, ok := m.Chain(e); ok {
			l, ok := m.Log(c.Log)
			holds = ok && fsm.IsBase(l.Name)
		}
	})
	return holds
}

// awaitedByCut reports whether a requested cut waits for a fragment. The last cut of an open
// chain is compacted only once another follows it, and that one needs an object. The last cut of a
// journal chain waits for all that its sealer stores, also while the node starts. No fragment is made before the member is open.
func (n *Node) awaitedByCut(e fragment.Epoch, object uint64) (awaited bool) {
	n.member.View(func(m *fsm.State) {
		c, ok := m.Chain(e)
		if !ok {
			return
		}
		followsCut := c.CutsDone < m.Collection().CutsRequested && len(c.Cuts) > 0 && c.Cuts[len(c.Cuts)-1].To == object
		awaited = followsCut || c.Kind == fsm.KindJournal && c.State == fsm.ChainSealing
	})
	return awaited
}

// dataDirFull leaves out a data directory that is unmounted, for which the trash must not yield.
func dataDirFull(m *cluster.Member) error {
	if err := m.Space(); errs.Has[*cluster.SpaceError](err) {
		return err
	}
	return nil
}
