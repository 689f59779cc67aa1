// Package metadata gives the parts of package wal access to the replicated metadata. It looks up, confirms, proposes
// and watches, and converts refusals to the errors of wal/api.
package metadata

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/tasks"
)

// Timeout bounds a wait for the metadata, or for a change of a log's writer, in a call that has no earlier deadline.
// After that, the caller may find that another node writes the log.
const Timeout = 5 * time.Second

// Client uses the metadata on behalf of one node. Safe for concurrent use.
type Client struct {
	Source
	Self   Identity
	Store  segment.Store // has the checkpoints
	Tasks  *tasks.Group
	Logger *slog.Logger
	// SoleProposer says that no other node changes the metadata while this one serves.
	SoleProposer bool
	// ReadOnly says that this node changes nothing, and has only the bucket to learn from.
	ReadOnly bool
	// Abandoned is closed once this node is superseded and its chains take no batches. Nothing that it does then
	// depends on the outcome of a proposal.
	Abandoned <-chan struct{}

	confirmed    atomic.Pointer[time.Time] // when a successful ConfirmArrival began
	afterConfirm confirmQueue

	creations    logbudget.Gate
	warnedMinute atomic.Int64 // see warnOfRefusal

	moments     atomic.Uint64 // the last that Now has returned
	confirmedAt atomic.Uint64 // a Moment at which a successful confirmation began: see ConfirmSince
}

// Log returns what the metadata say of a log.
func (s *Client) Log(id fragment.LogID) (*fsm.Log, error) {
	var m *fsm.Log
	s.View(func(st *fsm.State) { m, _ = st.Log(id) })
	if m == nil {
		return nil, fmt.Errorf("log %d: %w", id, api.ErrDeleted)
	}
	return m, nil
}

// Chain returns what the metadata say of a chain.
func (s *Client) Chain(e fragment.Epoch) (c *fsm.Chain, ok bool) {
	s.View(func(m *fsm.State) { c, ok = m.Chain(e) })
	return c, ok
}

// AttachedTo lists the logs whose last extent is on a chain.
func (s *Client) AttachedTo(e fragment.Epoch) (attachments []segment.Stay) {
	s.View(func(m *fsm.State) { attachments = chainmeta.Attachments(m, e) })
	return attachments
}

// Confirm makes View show all that was committed before the call.
func (s *Client) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	err := s.Source.Confirm(ctx)
	switch {
	case err == nil:
		return nil
	case s.SoleProposer && !s.ReadOnly:
		return fmt.Errorf("%w: this call needs the main bucket, to confirm that no newer instance serves: %w", api.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: ask the metadata who writes the log: %w", api.ErrUnavailable, err)
}

// ConfirmArrival makes View show all that was committed before a request arrived. One
// confirmation thus serves a whole queue, whose requests would otherwise each wait for their own.
// arrived is zero for a request that has not waited in a queue.
func (s *Client) ConfirmArrival(ctx context.Context, arrived time.Time) error {
	queued := !arrived.IsZero()
	if last := s.confirmed.Load(); queued && last != nil && last.After(arrived) {
		return nil
	}
	began := time.Now()
	err := s.Confirm(ctx)
	if err == nil {
		s.confirmed.Store(&began)
	}
	return err
}

// Moment is a point in the order of a Client's calls. Unlike two readings of a clock, no two are equal.
type Moment uint64

// Now returns a Moment after all earlier ones.
func (s *Client) Now() Moment { return Moment(s.moments.Add(1)) }

// ConfirmSince makes View show all that was committed before a moment. A call with several steps thus needs only one
// confirmation.
func (s *Client) ConfirmSince(ctx context.Context, since Moment) error {
	if Moment(s.confirmedAt.Load()) > since {
		return nil
	}
	began := s.Now()
	err := s.ConfirmArrival(ctx, time.Time{})
	if err == nil {
		s.confirmedAt.Store(uint64(began))
	}
	return err
}

// infoPatience is how long a question about a log waits for the leader before it
// is answered from what this node knows.
const infoPatience = time.Second

// CatchUp makes View show everything committed before the call, if a leader answers soon. A client that has changed a
// log through one node then sees the change through every other. Without a leader, View shows what this node knows.
func (s *Client) CatchUp(ctx context.Context) {
	if s.SoleProposer { // it has applied every commit, and a confirmation would cost a read of the bucket
		return
	}
	ctx, cancel := context.WithTimeout(ctx, infoPatience)
	defer cancel()
	if err := s.Confirm(ctx); err != nil {
		s.Logger.Debug("tell of a log without asking the leader", "err", err)
	}
}

// Refresh is CatchUp for a call that answers from the metadata alone. Those of a read-only instance are usually up to a
// second old, and can be far older, so there it fails unless it can confirm them.
func (s *Client) Refresh(ctx context.Context) error {
	if s.ReadOnly {
		return s.Confirm(ctx)
	}
	s.CatchUp(ctx)
	return nil
}

// ConfirmListing is Confirm for a listing at the default level. Its error names the way to accept less.
func (s *Client) ConfirmListing(ctx context.Context) error {
	return api.OfferStale(s.Confirm(ctx))
}

// WatchShare is the ratio of pause to work for a watcher that examines every log. It keeps the watcher below a tenth of
// a processor.
const WatchShare = 10

// Watch calls look now, and again whenever the metadata changes or tick fires. Between calls it pauses for share times
// the duration of the last call, and at least for least. It returns when the service stops.
func (s *Client) Watch(tick <-chan time.Time, least time.Duration, share int, look func()) {
	for {
		changed := s.Changed()
		begin := time.Now()
		look()
		if retry.Sleep(s.Tasks.Context(), max(least, time.Duration(share)*time.Since(begin))) != nil {
			return
		}
		select {
		case <-changed:
		case <-tick:
		case <-s.Tasks.Context().Done():
			return
		}
	}
}
