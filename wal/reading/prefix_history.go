package reading

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// historyBits is the size of PrefixPoint.History.
const historyBits = 40

// historyOf returns the History of a point, which is never 0. Every node gets the same value at any later time, unless the
// cluster has gone back to an earlier state. m must be at least as new as the metadata from which the point was made.
func historyOf(m *fsm.State, p api.PrefixPoint) uint64 {
	open := make([]fragment.Epoch, 0, 8)
	for _, end := range p.Open {
		open = append(open, end.Epoch)
	}
	return max(fsm.HistoryDigest(m, p.Epoch, open)>>(64-historyBits), 1)
}

// KeptPoint returns a point of an earlier incarnation, without the objects that the recoveries since then have not kept.
func KeptPoint(m *fsm.State, p api.PrefixPoint, incarnation uint64) api.PrefixPoint {
	_, deleted := fsm.Deletions(m)
	kept := api.PrefixPoint{Log: min(p.Log, m.HighestLog()), Base: min(p.Base, m.HighestLog()), Deleted: min(p.Deleted, deleted)}
	for c := range m.Chains() {
		if c.Epoch > p.Epoch || c.Incarnation > incarnation {
			break
		}
		kept.Epoch = c.Epoch
		if n, open := p.Next(c.Epoch); open {
			kept.Open = append(kept.Open, api.ChainEnd{Epoch: c.Epoch, N: max(min(n, c.Seal.At), 1)})
		}
	}
	kept.History = historyOf(m, kept)
	return kept
}

var errPointOfOtherHistory = fmt.Errorf("%w: the position lies beyond what the cluster holds, or is from another history of it: "+
	"the bucket may have been put back to an older copy; drop what you have built from the entries, and start over from %s",
	api.ErrInvalid, api.PrefixEarliest)

// checkPoint refuses a point before which the cluster had objects that it does not have, as after a bucket was put back to a copy.
// The caller has confirmed the metadata, and read the chains to their ends.
func (s *Service) checkPoint(ctx context.Context, p api.PrefixPoint) error {
	known := s.metadataShow(func(m *fsm.State) bool {
		if p.Epoch > m.HighestEpoch() || p.Log > m.HighestLog() {
			return false
		}
		return p.History == 0 || p.History == historyOf(m, p)
	})
	if !known {
		return errPointOfOtherHistory
	}
	for _, end := range p.Open {
		reached, err := s.chainReaches(ctx, end)
		if err != nil {
			return err
		}
		if !reached {
			return errPointOfOtherHistory
		}
	}
	return nil
}

// chainReaches reports whether a chain has or had the objects before an end.
func (s *Service) chainReaches(ctx context.Context, end api.ChainEnd) (reaches bool, err error) {
	err = s.meta.RetryStale(ctx, func() error {
		c, ok := s.meta.Chain(end.Epoch)
		if !ok || c.State == fsm.ChainSealed {
			reaches = ok && end.N <= c.Seal.At
			return nil
		}
		view, _, err := s.readable(ctx, end.Epoch)
		if err != nil {
			return err
		}
		if reaches = end.N <= s.reader.Since(view.View, end.N).To; reaches {
			return nil
		}
		// Another node may have seen an object in the bucket before its writer got the response.
		_, _, err = s.meta.Store.ReadRange(ctx, fragment.ChainKey(end.Epoch, end.N-1), 0, 1)
		reaches = err == nil
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return chains.StoreError(err, "look for the end of chain %d", uint64(end.Epoch))
		}
		return nil
	})
	return reaches, err
}
