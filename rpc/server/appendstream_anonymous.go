package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// An anonymous stream borrows a producer, as a wpd.Writer without a name does. That may continue the sequence of an
// earlier writer, and is replaced once the log has forgotten it. The client notices neither in its own sequences: it
// counts from 1, and the session has the difference.

// errFinished is the client's promise that it has all answers, and will not resume.
var errFinished = errors.New("the client has finished")

// giveBack returns the producer of an anonymous stream whose client has finished.
func (s *appendStream) giveBack(ctx context.Context) {
	if s.session.anonymous {
		logcall.CloseProducer(ctx, s.streams.cfg.Logs, s.session.Log, s.session.Producer, s.session.Epoch)
	}
}

// isForgotten reports whether an error says that the log has forgotten the stream's anonymous producer.
func (s *appendStream) isForgotten(err error) bool {
	return s.session.anonymous && errors.Is(err, api.ErrUnknownProducer) && !errors.Is(err, api.ErrUncertain)
}

var errForgotten = fmt.Errorf("the log has forgotten the idle producer; go on with the new resume: %w", api.ErrUnknownProducer)

// replaceProducer returns the outcome of a stream whose producer the log has forgotten, at the batch with a sequence.
// The stream must end, because the client needs the new session before a batch is stored under it.
func (s *appendStream) replaceProducer(ctx context.Context, sequence uint64) error {
	if s.inDoubt() {
		return s.unlessInDoubt(errForgotten)
	}
	if answered := sequence > s.session.first; answered {
		if err := s.streams.checkNotLost(ctx, s.session); err != nil {
			return err
		}
	}
	o, err := s.streams.openProducer(ctx, api.OpenRequest{Log: s.session.Log, Generation: s.session.Generation, Reuse: true})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastStored = sequence - 1
	return &resumableError{errForgotten, s.streams.encode(s.session.borrowing(o, sequence))}
}

var errMayBeLost = errors.New("entries that this producer has appended may be among them, so it has ended")

// checkNotLost fails if the log may have forgotten a producer because it has lost its entries. More entries would hide that.
func (x *streamSet) checkNotLost(ctx context.Context, s streamSession) error {
	var info api.LogInfo
	err := persist(ctx, func(ctx context.Context) (err error) {
		info, err = x.cfg.Logs.Info(ctx, s.Log, api.WithoutSizes)
		return err
	})
	if err != nil {
		return err
	}
	for _, lost := range info.AcceptedLosses {
		if lost.To > s.borrowedAt {
			return &api.DataLossError{Log: s.Log, From: lost.From, To: lost.To, Object: "unknown", Err: errMayBeLost}
		}
	}
	return nil
}
