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
	stopping context.Context // no job begins once it has ended
	draining context.Context // the running job is canceled when it ends

	mu    sync.Mutex
	what  string        // the running job; "" if there is none
	ended chan struct{} // closed when the latest job ends; nil before the first
}

// begin starts a job, or returns an *api.BusyError if one is running. The returned
// context ends with ctx or when the node closes. The caller must call done.
func (j *exclusiveJob) begin(ctx context.Context, what string) (_ context.Context, done func(), err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.stopping.Err() != nil:
		return nil, nil, api.ErrClosed
	case j.what != "":
		return nil, nil, &api.BusyError{What: "the node is busy: " + j.what, RetryAfter: time.Second}
	}
	ended := make(chan struct{})
	j.what, j.ended = what, ended
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(j.draining, func() { cancel(api.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.what = ""
		close(ended)
	}, nil
}

// wait waits until the running job, if any, has ended or ctx ends.
func (j *exclusiveJob) wait(ctx context.Context) {
	j.mu.Lock()
	ended := j.ended
	j.mu.Unlock()
	if ended == nil {
		return
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
}
