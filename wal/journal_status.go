package wal

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/visibility"
)

// JournalStatus describes the logs with api.DurabilityJournal that this node writes.
type JournalStatus struct {
	Logs     int    // acknowledged from journals
	Fallback int    // acknowledged from the bucket for now
	Reason   string // why the logs fell back
	// Failing names each member that takes no records of one of this node's chains, and why.
	Failing []string
	// Slow names each of this node's chains whose commits take much longer than uploads to the bucket, and why.
	Slow []string
	// Blocked says why this node cannot seal some chains.
	Blocked map[fragment.Epoch]error
}

// JournalStatus returns the current status. Fallback counts only the logs that are not evicted.
func (s *Service) JournalStatus() (st JournalStatus) {
	for _, c := range s.chains.Live() {
		if c.Journaled() {
			st.Logs += c.Attached()
			st.Failing = append(st.Failing, c.FailingJournals()...)
			if why := s.chains.SlowJournals(c); why != "" {
				st.Slow = append(st.Slow, why)
			}
		}
	}
	if st.Fallback = s.logs.fallbacks(); st.Fallback > 0 {
		st.Reason = "they are about to move to a journal chain"
		if err := s.chains.NoJournals(); err != nil {
			st.Reason = err.Error()
		}
	}
	st.Blocked = s.chains.Blocked()
	return st
}

// AcceptJournalLoss lets a journal chain be sealed although too few of its journals answer, and waits for the seal. It
// returns the ranges that readers now find lost. Each begins after a log's last certain entry, and extends beyond any entry
// that can have been acknowledged. If enough journals answer after all, nothing is lost. Errors: ErrNotFound, ErrInvalid,
// ErrUnavailable, ErrUncertain; ErrForbidden while a node whose journal is missing still runs.
func (s *Service) AcceptJournalLoss(ctx context.Context, e fragment.Epoch) ([]api.DataLossError, error) {
	if err := s.chains.CheckJournalsGone(ctx, e); err != nil {
		return nil, err
	}
	_, err := s.meta.Propose(ctx, fsm.NewAcceptJournalLoss(e))
	if errs.Has[*fsm.ChainStateError](err) {
		return nil, fmt.Errorf("%w: chain %d does not wait for journals: %w", api.ErrInvalid, uint64(e), err)
	}
	if err != nil {
		return nil, metadata.Refusal(err)
	}
	if err := s.chains.AwaitSeal(ctx, e); err != nil {
		return nil, err
	}
	v, err := s.chains.View(e)
	if err != nil {
		return nil, chains.StoreError(err, "look at the seal of chain %d", uint64(e))
	}
	x, err := segment.ReadIndex(ctx, s.cfg.Store, v.Chain, append(v.Cuts, *v.Sealed))
	if err != nil {
		return nil, chains.StoreError(err, "read the index of chain %d", uint64(e))
	}
	var lost []api.DataLossError
	var skipped []fsm.LostEntries
	var gaps []fsm.LostObjects
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			if !r.Lost {
				continue
			}
			lost = append(lost, api.DataLossError{Log: l.Log, From: r.First, To: r.End(), Object: fragment.ChainKey(e, r.N)})
			// The bucket may have lost any other gap, and a backup may have that fragment.
			if r.Count >= visibility.LostUnknown && r.N+1 == v.Sealed.To {
				skipped = append(skipped, fsm.LostEntries{Attachment: l.Attachment, From: r.First, To: r.End()})
				gaps = append(gaps, fsm.LostObjects{Key: fragment.ChainKey(e, r.N), Count: 1})
			}
		}
	}
	for _, c := range fsm.NewAcceptLosses(e, slices.Compact(gaps), skipped) {
		if _, err := s.meta.Propose(ctx, c); err != nil {
			return nil, metadata.Refusal(err)
		}
	}
	return lost, nil
}
