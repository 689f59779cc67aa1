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

// checkPoint refuses a point that lies beyond what the cluster has, as it does after a bucket was put back to a copy.
// The caller has read the chains to their ends.
func (s *Service) checkPoint(ctx context.Context, p api.PrefixPoint) error {
	beyond := s.metadataShow(func(m *fsm.State) bool { return p.Epoch > m.HighestEpoch() || p.Log > m.HighestLog() })
	for _, end := range p.Open {
		if beyond {
			break
		}
		reached, err := s.chainReaches(ctx, end)
		if err != nil {
			return err
		}
		beyond = !reached
	}
	if beyond {
		return fmt.Errorf("%w: the position lies beyond what the cluster holds, which may have been put back to an older copy; "+
			"drop what you have built from the entries, and start over from %s", api.ErrInvalid, api.PrefixEarliest)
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
