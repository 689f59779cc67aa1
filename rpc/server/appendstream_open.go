package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

// streamPatience bounds an open, and the wait for the next answer of a stream. It outlasts a take-over by far.
const streamPatience = 30 * time.Second

// streamSetConfig is what the streams of a node share.
type streamSetConfig struct {
	Logs    logservice.Router
	Cluster string // its id
	// StreamBytes bounds the unanswered batches of one stream, and NodeBytes those of all that are not durable yet.
	// Logs that have few may exceed NodeBytes by an eighth, and journal logs by another.
	StreamBytes, NodeBytes int
}

// streamSet opens the streams of one node. Safe for concurrent use.
type streamSet struct {
	cfg     streamSetConfig
	budget  *inflight.Budget // of NodeBytes; its holders are logs
	watcher streamWatcher
}

// newStreamSet returns a streamSet. It needs no closing.
func newStreamSet(c streamSetConfig) *streamSet {
	budget := inflight.NewBudget(c.NodeBytes, c.NodeBytes/inflight.ReserveShare)
	return &streamSet{cfg: c, budget: budget, watcher: streamWatcher{fences: c.Logs}}
}

// streamOpened says what is stored when a stream begins.
type streamOpened struct {
	Log        fragment.LogID
	Last       uint64 // the producer's last stored sequence
	LastLSN    fragment.LSN
	Tail       fragment.LSN
	Generation fragment.Generation
	Resume     string
	// Producer and Epoch are those of a logservice.Claim.
	Producer fragment.ProducerID
	Epoch    fragment.ProducerEpoch
}

// Open opens a producer. A named one fences its earlier streams. Errors: those of logservice.Appends.OpenProducer.
func (x *streamSet) Open(ctx context.Context, r api.OpenRequest) (*appendStream, error) {
	anonymous := r.Name == ""
	r.Reuse = anonymous
	o, err := x.openProducer(ctx, r)
	if err != nil {
		return nil, err
	}
	s := streamSession{
		Claim:       logservice.Claim{Log: r.Log, Generation: o.Generation, Producer: o.ID, Epoch: o.Epoch},
		incarnation: x.cfg.Logs.Incarnation(),
		first:       o.Last + 1,
	}
	if anonymous {
		return x.newStream(s.borrowing(o, 1), streamOpened{Tail: o.Tail}, false), nil
	}
	return x.newStream(s, streamOpened{Last: o.Last, LastLSN: o.LastLSN, Tail: o.Tail}, false), nil
}

// Resume continues a session, and changes nothing in the log.
// Errors: *api.FencedError, api.ErrUnknownProducer, api.ErrDeleted, api.ErrUnavailable.
func (x *streamSet) Resume(ctx context.Context, s streamSession, producer string) (*appendStream, error) {
	if s.anonymous != (producer == "") {
		return nil, fmt.Errorf("%w: the producer is %.255q, but resume belongs to another; send that of the first open", api.ErrInvalid, producer)
	}
	var o streamOpened
	err := persist(ctx, func(ctx context.Context) (err error) {
		o, err = x.check(ctx, s, producer)
		return err
	})
	if err != nil {
		return nil, err
	}
	return x.newStream(s, o, true), nil
}

// check returns what is stored, if the session may still append.
func (x *streamSet) check(ctx context.Context, s streamSession, producer string) (streamOpened, error) {
	p, lookup := x.producerOf(ctx, s, producer)
	if lookup != nil && !errors.Is(lookup, api.ErrNotFound) {
		return streamOpened{}, lookup
	}
	tail, _, err := x.cfg.Logs.Tail(ctx, s.Log, api.Level{Linearizable: true})
	if err != nil && !errors.Is(err, api.ErrNotFound) { // a node that is starting does not know its incarnation yet
		return streamOpened{}, err
	}
	// The value does not tell which entries the client has had acknowledged since, and a recovery may have lost them.
	if now := x.cfg.Logs.Incarnation(); now != s.incarnation {
		fenced := &api.FencedError{What: "incarnation", Have: s.incarnation, Want: now}
		return streamOpened{}, fmt.Errorf("the cluster was recovered; open without resume to learn what is stored: %w", fenced)
	}
	switch {
	case err != nil:
		return streamOpened{}, err
	case lookup != nil || p.ID != s.Producer:
		return streamOpened{}, fmt.Errorf("producer %.255q was deleted, has expired, or is not that of resume: %w", producer, api.ErrUnknownProducer)
	}
	if err := x.checkGeneration(ctx, s); err != nil {
		return streamOpened{}, err
	}
	if p.Epoch != s.Epoch {
		return streamOpened{}, &api.FencedError{What: "producer epoch", Have: uint64(s.Epoch), Want: uint64(p.Epoch)}
	}
	return streamOpened{Last: p.Last, LastLSN: p.LastLSN, Tail: tail}, nil
}

// producerOf describes a session's producer. The log tells of an anonymous one only by its answers to batches, so the
// result then has only what the session knows.
func (x *streamSet) producerOf(ctx context.Context, s streamSession, name string) (api.ProducerInfo, error) {
	if s.anonymous {
		return api.ProducerInfo{ID: s.Producer, Epoch: s.Epoch, Last: max(s.first-1, s.raisedAt)}, nil
	}
	return x.cfg.Logs.Producer(ctx, s.Log, name)
}

// checkGeneration needs no confirmation of its own, because it follows a linearizable call.
func (x *streamSet) checkGeneration(ctx context.Context, s streamSession) error {
	result, err := x.cfg.Logs.CheckFences(ctx, []logservice.Claim{{Log: s.Log, Generation: s.Generation}}, false)
	if err != nil {
		return err
	}
	return result.Errors[0]
}

func (x *streamSet) openProducer(ctx context.Context, r api.OpenRequest) (o api.Opened, err error) {
	err = persist(ctx, func(ctx context.Context) (err error) {
		o, err = x.cfg.Logs.OpenProducer(ctx, r)
		return err
	})
	return o, err
}

// persist repeats a call through a take-over.
func persist(ctx context.Context, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, streamPatience)
	defer cancel()
	return retries.OpenStream.Do(func(int) error { return call(limited) }, func(n int, err error) error {
		switch {
		case retries.OpenStream.Sleep(limited, n) == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		return fmt.Errorf("%w for %v: %v", api.ErrUnavailable, streamPatience, err)
	})
}
