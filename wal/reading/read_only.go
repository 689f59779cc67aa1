package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
)

// A read-only instance has no feed, and cannot ask a writer. It polls the next object of each chain that a reader waits
// for. A fragment that it finds there is part of the chain for good. A missing one may have been collected or lost, and ruling
// that out costs a listing. So a poll concludes nothing from a hole, and only a walk makes the view current.

const (
	// chainPollEvery is the time between the starts of two polls of an idle chain. Each is one read, so that costs
	// about $6 a month. Right after a chain has grown, the time is chainPollEveryBusy.
	chainPollEvery     = 185 * time.Millisecond
	chainPollEveryBusy = 50 * time.Millisecond
	// walkEvery is how often a walk takes the place of a poll. It bounds the age that followers report, and finds a seal or
	// damage. It is shorter than the time after which the metadata are confirmed anyway, so that one listing serves both.
	walkEvery = 14 * time.Second
	// plainLagMax is the MaxLag of a call that has none, and ends or starts at the tail.
	plainLagMax = time.Second
	// untilGrace is how long a follower waits beyond its Until, for entries that the writer had accepted by then.
	untilGrace = 5 * time.Second
	// anyLag is the least MaxLag that every view meets. It is the largest that gRPC carries, which counts microseconds.
	anyLag = math.MaxInt64 / time.Microsecond * time.Microsecond
)

// errUnchecked ends a poll at the first object that is not a fragment.
var errUnchecked = errors.New("not checked for staleness")

// pollLoop takes the place of walkLoop on a read-only instance.
func (f *follow) pollLoop() {
	var next, grew time.Time
	failures := 0
	for f.needWalk() && retry.Sleep(f.ctx, time.Until(next)) == nil {
		if !f.mustWalk() {
			continue
		}
		began := time.Now()
		before := f.chain.Durable()
		err := f.look()
		if f.chain.Durable() > before {
			grew = began
		}
		next = began.Add(min(max(began.Sub(grew), chainPollEveryBusy), chainPollEvery))
		if err == nil || f.ctx.Err() != nil {
			failures = 0
			continue
		}
		if failures == 0 {
			f.s.meta.Logger.Warn("look for what is durable of a chain", "chain", f.epoch, "node", f.node, "err", err)
		}
		next = time.Now().Add(max(followBackoff.Delay(failures), chainPollEvery))
		failures++
	}
}

// look polls the chain, or walks it if that is due.
func (f *follow) look() error {
	_, walked, known := f.chain.Current()
	c, ok := f.s.meta.Chain(f.epoch)
	over := !ok || c.State == fsm.ChainSealed // the walk stops following it
	if over || !known || time.Since(walked) >= walkEvery {
		return f.walked(f.ctx)
	}
	ctx, cancel := context.WithTimeout(f.ctx, walkTimeout)
	defer cancel()
	f.chain.Committed(slices.Clone(c.Cuts)) // the next fragment may be compacted and collected
	err := f.chain.Walk(ctx, f.s.meta.Store, segment.WalkOptions{Fresh: func(context.Context) error { return errUnchecked }})
	if errors.Is(err, errUnchecked) {
		return nil
	}
	return err
}

// checkWalk is the staleness check of a walk. A read-only instance confirms its metadata instead, which includes that
// check. A linearizable read needs both, and so pays for one listing only.
func (s *Service) checkWalk(ctx context.Context, used metadata.NotedChain) error {
	if !s.meta.ReadOnly {
		return s.meta.CheckFresh(ctx, used)
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	if !used.SameObjects(s.meta.Note(used.Epoch)) {
		return fmt.Errorf("%w: chain %d has changed", metadata.ErrStale, uint64(used.Epoch))
	}
	return nil
}

// newestWithoutWriter is newestThere for a read-only instance. If metadata from after the call still have the log where st
// has it, every entry that was acknowledged before the call is on that chain or an earlier one.
// A journal chain may have it only in its journals, so the walk and the metadata come after the wait for those.
func (s *Service) newestWithoutWriter(ctx context.Context, l *Log, st chains.Location) (tail fragment.LSN, done bool, err error) {
	began := time.Now()
	journaled := st.Chain.Kind == fsm.KindJournal
	f, err := s.follow(st.Chain)
	if err == nil && journaled && s.cfg.Journals != nil {
		err = f.awaitJournaled(ctx, l.name, st.Chain)
	}
	walkBegan := time.Now()
	if err == nil {
		err = f.sync(ctx)
	}
	if err != nil {
		return 0, false, unlessUnfollowed(err)
	}
	if err := f.chain.CheckEnd(l.id); err != nil {
		return 0, false, fmt.Errorf("%w: the end of log %q is not known: %w", api.ErrUnavailable, l.name, err)
	}
	// The walk has confirmed the metadata, unless it knew the chain's end.
	if confirmed, ok := s.renewed(s.meta.Self.Node, time.Now()); !ok || !confirmed.After(walkBegan) {
		if err := s.meta.Confirm(ctx); err != nil {
			return 0, false, err
		}
	}
	if err := s.Load(ctx, l); err != nil {
		return 0, false, err
	}
	now, err := s.chains.Locate(l.id)
	stayed := now.Chain != nil && now.Last.Attachment == st.Last.Attachment
	if err != nil || !stayed || !l.trackedBy(f, st.Last.Attachment) {
		return 0, false, err
	}
	if journaled && s.cfg.Journals == nil {
		return 0, false, &noJournalsError{l.name}
	}
	f.markComplete(began)
	l.markCurrent(began)
	tail, err = l.Tail()
	return tail, err == nil, err
}

// freshTail is fresh for a tail that a call starts at, ends at or returns.
func (s *Service) freshTail(ctx context.Context, l *Log, asked time.Duration) error {
	if asked != 0 {
		return s.fresh(ctx, l, asked)
	}
	if !s.meta.ReadOnly {
		return s.awaitTakeover(ctx, l)
	}
	return s.freshByDefault(ctx, l, 0)
}

// freshByDefault is freshTail for a call without a MaxLag, which has run for some time. Nothing keeps the view of a
// read-only instance current while no reader waits, so there it has a limit all the same. It returns no *api.LagError.
func (s *Service) freshByDefault(ctx context.Context, l *Log, elapsed time.Duration) error {
	if !s.meta.ReadOnly {
		return nil
	}
	err := s.fresh(ctx, l, plainLagMax+elapsed)
	if !errs.Has[*api.LagError](err) {
		return err
	}
	if pending, ok := errors.AsType[*notUploadedError](err); ok {
		return pending
	}
	if damage, ok := errors.AsType[*fragment.CorruptError](err); ok {
		return fmt.Errorf("%w: this read-only instance cannot tell where log %q ends: %w", api.ErrUnavailable, l.name, damage)
	}
	return fmt.Errorf("%w: this read-only instance cannot read its bucket, or not in time, so it cannot tell where the log ends; wpd status shows the bucket's state", api.ErrUnavailable)
}

// openingLevel returns the level at which a read looks for its start. One from an LSN needs no current tail for that.
// Nor does one from the earliest entry wait for an upload. On other nodes, startAfterTakeover decides.
func (s *Service) openingLevel(l *Log, r api.ReadRequest) api.Level {
	if !s.meta.ReadOnly || r.From == api.FromLSN || r.From == api.FromEarliest && s.awaitsUploads(l) {
		r.Level.MaxLag = cmp.Or(r.Level.MaxLag, anyLag)
	}
	return r.Level
}

// endOfWaiting returns when a follower with an Until stops waiting for new entries.
func (s *Service) endOfWaiting(until fragment.Micros) time.Time {
	end := time.UnixMicro(int64(until))
	if s.meta.ReadOnly {
		return end.Add(untilGrace)
	}
	return end
}

// StreamState answers a request of the HTTP API that appends nothing, on a read-only instance. A request that waits is a
// follower's, and gets what the polls have found. Any other is linearizable.
func (s *Service) StreamState(ctx context.Context, l *Log, r streams.Request) (streams.Result, error) {
	level := api.Level{Linearizable: true}
	if r.Wait > 0 {
		level = api.Level{MaxLag: anyLag}
		if err := s.awaitStream(ctx, l, r); err != nil {
			return streams.Result{}, err
		}
	}
	tail, _, err := s.Tail(ctx, l, level)
	if err != nil {
		return streams.Result{}, err
	}
	m, err := s.meta.Log(l.id)
	if err != nil {
		return streams.Result{}, err
	}
	stable := l.Stable(m, tail)
	return streams.Result{Tail: stable, Unstable: tail - stable, Closed: l.endsBy(tail), Skips: s.MaySkip(l, m), Partitions: m.Partitions()}, nil
}

// awaitStream returns when the log is closed or readable beyond r.Tail, or after r.Wait.
func (s *Service) awaitStream(ctx context.Context, l *Log, r streams.Request) error {
	ctx, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	err := s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool {
		return l.Txns().Stable(durable) > r.Tail || l.endsBy(durable)
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}
