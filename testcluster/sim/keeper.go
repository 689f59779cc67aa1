package sim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// restartPause is how long a keeper waits before it tries again to start a node.
const restartPause = time.Second

// keeper keeps a node running, as a service manager does: a node that has ended is
// started again, as often as it takes.
type keeper struct {
	w       *world
	node    *testcluster.Node
	wake    chan struct{} // holds one when there is something to look at
	refusal string        // of the last start that failed

	mu      sync.Mutex // guards what follows
	down    bool       // the node is to stay as it is
	broken  bool       // a write to its disk has failed: it may fail
	removed bool       // its removal from the cluster has begun
}

func newKeeper(w *world, i int) *keeper {
	return &keeper{w: w, node: w.Node(i), wake: make(chan struct{}, 1)}
}

// run keeps the node until ctx ends, and leaves it as it is then.
func (k *keeper) run(ctx context.Context) {
	for ctx.Err() == nil {
		up := k.node.Node()
		k.mu.Lock()
		down := k.down
		k.mu.Unlock()
		switch {
		case down:
			k.wait(ctx, nil)
		case up == nil:
			k.start(ctx)
		case k.wait(ctx, up.Failed()) && k.node.Node() == up:
			k.failed(up.Err())
		}
	}
}

// wait waits for something to look at, and says whether it was the node's failure.
func (k *keeper) wait(ctx context.Context, failed <-chan struct{}) bool {
	select {
	case <-failed:
		return true
	case <-k.wake:
	case <-ctx.Done():
	}
	return false
}

// start starts the node, or finds out why it refuses to.
func (k *keeper) start(ctx context.Context) {
	k.take(&k.broken)
	err := k.node.Start(ctx)
	if err == nil || ctx.Err() != nil {
		return
	}
	if why := err.Error(); why != k.refusal {
		k.refusal = why
		k.w.logf("%s did not start: %s", k.node.Name, why)
	}
	if _, gone := errors.AsType[*cluster.RemovedError](err); gone && k.take(&k.removed) {
		if err = k.node.Wipe(); err == nil {
			return
		}
	}
	if damning(err) {
		k.w.Errorf("%s did not start: %v", k.node.Name, err)
		k.hold() // it never will
	}
	_ = retry.Sleep(ctx, restartPause)
}

// damning says whether an error of a start shows that something was done wrong
// before: no fault here excuses it.
func damning(err error) bool {
	return errs.Has[*cluster.CopiedError](err) || errs.Has[*cluster.RemovedError](err) || errs.Has[*cluster.DataDirError](err) || errs.Has[*cluster.RolledBackError](err) || errs.Has[*cluster.OtherClusterError](err)
}

// failed ends a node that has said that it can't go on.
func (k *keeper) failed(err error) {
	k.w.logf("%s has failed: %v", k.node.Name, err)
	k.mu.Lock()
	excused := k.broken || k.removed
	k.broken = false
	k.mu.Unlock()
	if !excused {
		k.w.Errorf("%s has failed, though its disk works, and it was not removed: %v", k.node.Name, err)
	}
	k.node.Kill()
}

// rebootIfBroken restarts a node that has outlived a failed write. Its journal would otherwise
// be a second lost disk.
func (k *keeper) rebootIfBroken() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.broken {
		k.node.Kill()
	}
}

// take returns a flag and takes it back.
func (k *keeper) take(flag *bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := *flag
	*flag = false
	return was
}

func (k *keeper) set(flag *bool, to bool) {
	k.mu.Lock()
	*flag = to
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// hold has the node stay as it is, until release.
func (k *keeper) hold() { k.set(&k.down, true) }

// release has the node run again.
func (k *keeper) release() { k.set(&k.down, false) }
