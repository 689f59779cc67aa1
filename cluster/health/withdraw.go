package health

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// These are the times that a node which cannot use the bucket gives its clients. It does not refuse them, because they
// may reach no other node, and a verdict outlasts its fault.
const (
	// ReadGrace lets a read make progress even if each request to the bucket takes seconds.
	ReadGrace = 5 * time.Second
	// ConnectionGrace is enough for a Kafka client to get the metadata, which name the other nodes.
	ConnectionGrace = time.Second
)

// ErrNoBucket is in the error of a read from the bucket that a node has given up because it is sick.
var ErrNoBucket = errors.New("this node is sick for lack of the bucket")

// Withdrawal signals to the front ends of a sick node when their clients are better off at another node. The zero
// value never withdraws. Safe for concurrent use.
//
// Both signals need the leader's verdict. So a single node never withdraws, nor does any node of a cluster whose disks
// or whose bucket are slow for all, and at least half of the nodes go on serving.
type Withdrawal struct {
	calls, reads signal
}

// Update sets the signals. cause is that of this node's verdict, or 0. stalled says why its metadata are stale.
func (s *Withdrawal) Update(cause Cause, stalled error) {
	var refusal, noReads error
	if cause != 0 && stalled != nil {
		refusal = &leaveError{fmt.Sprintf("this node is sick, use another: %v", stalled)}
	}
	if cause == Bucket {
		noReads = &leaveError{"this node is sick, read at another: " + cause.Symptom()}
	}
	s.calls.set(refusal)
	s.reads.set(noReads)
}

// Refusal returns the error for every new call of a client while the node's metadata are stale, and otherwise nil.
func (s *Withdrawal) Refusal() error { return context.Cause(s.calls.context()) }

// OnRefusal calls end, in its own goroutine, once the node refuses calls. end must end what waits, whose outcome is
// then unknown. stop is that of context.AfterFunc.
func (s *Withdrawal) OnRefusal(end func(why error)) (stop func() bool) {
	ctx := s.calls.context()
	return context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })
}

// ReadFailure returns why reads should go to another node, or nil.
func (s *Withdrawal) ReadFailure() error { return context.Cause(s.reads.context()) }

// LimitRead calls end once a read has lasted for grace at a node that cannot use the bucket, unless ctx has ended.
// The caller must call stop when the read has ended.
func (s *Withdrawal) LimitRead(ctx context.Context, grace time.Duration, end func(why error)) (stop func() bool) {
	reads := s.reads.context()
	return context.AfterFunc(reads, func() {
		select {
		case <-time.After(grace):
			end(context.Cause(reads))
		case <-ctx.Done():
		}
	})
}

// leaveError is the error of a node that is closing, to which clients of all releases react by going to another node.
type leaveError struct{ text string }

func (e *leaveError) Error() string { return e.text }
func (e *leaveError) Unwrap() error { return api.ErrClosed }

// signal is a context that has ended while a condition holds. A new one replaces it afterwards.
type signal struct {
	mu     sync.Mutex
	ctx    context.Context // nil: not needed yet
	cancel context.CancelCauseFunc
}

func (s *signal) context() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.initLocked()
	return s.ctx
}

func (s *signal) initLocked() {
	if s.ctx == nil {
		s.ctx, s.cancel = context.WithCancelCause(context.Background())
	}
}

// set ends the context with a cause that is not nil, and otherwise replaces one that has ended.
func (s *signal) set(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.initLocked()
	if cause != nil {
		s.cancel(cause)
	} else if s.ctx.Err() != nil {
		s.ctx = nil
	}
}
