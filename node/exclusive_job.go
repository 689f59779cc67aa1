package node

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// exclusiveJob lets a node run one long job on the bucket at a time, for example a
// verification. Two jobs would slow each other and distort measurements.
type exclusiveJob struct {
	mu    sync.Mutex
	what  string        // the running job; "" if there is none
	ended chan struct{} // closed when the latest job ends; nil before the first
}

// beginJob starts a job, or returns an *api.BusyError if one is running. The returned
// context ends with ctx or when the node closes. The caller must call done.
func (n *Node) beginJob(ctx context.Context, what string) (_ context.Context, done func(), err error) {
	n.job.mu.Lock()
	defer n.job.mu.Unlock()
	switch {
	case n.isDraining():
		return nil, nil, api.ErrClosed
	case n.job.what != "":
		return nil, nil, &api.BusyError{What: "the node is busy: " + n.job.what, RetryAfter: time.Second}
	}
	ended := make(chan struct{})
	n.job.what, n.job.ended = what, ended
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(n.draining, func() { cancel(api.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
		n.job.mu.Lock()
		defer n.job.mu.Unlock()
		n.job.what = ""
		close(ended)
	}, nil
}

// waitForJob waits until the running job, if any, has ended or ctx ends.
func (n *Node) waitForJob(ctx context.Context) {
	n.job.mu.Lock()
	ended := n.job.ended
	n.job.mu.Unlock()
	if ended == nil {
		return
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
}
