package cluster

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// searchesAtOnce bounds the chains whose ends a starting member looks for at a time.
const searchesAtOnce = 8

// chainEnds is what the chains showed before a stateless member placed its fence.
type chainEnds struct {
	epoch   fragment.Epoch            // of a chain that the metadata did not know; 0: there was none
	applied uint64                    // the highest index that the writer of an unsealed chain had applied
	durable map[fragment.Epoch]uint64 // how far those chains were durable, if the metadata knew less
}

func findChainEnds(ctx context.Context, bucket Objects, s *fsm.State) (*chainEnds, error) {
	ends := &chainEnds{durable: make(map[fragment.Epoch]uint64)}
	var mu sync.Mutex
	g, searching := errgroup.WithContext(ctx)
	g.SetLimit(1 + searchesAtOnce)
	g.Go(func() (err error) {
		_, ends.epoch, err = findEpoch(searching, bucket, s.HighestEpoch())
		return err
	})
	cluster := s.Cluster()
	for c := range s.Unsealed() {
		g.Go(func() error {
			end, err := segment.FindEnd(searching, bucket, chainmeta.Chain(cluster.ID, c), c.Cuts)
			if err != nil {
				return fmt.Errorf("find the end of chain %d: %w", uint64(c.Epoch), err)
			}
			if end.Last.Incarnation != cluster.Incarnation {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			ends.applied = max(ends.applied, end.Last.Applied)
			if end.Durable > c.DurableHint {
				ends.durable[c.Epoch] = end.Durable
			}
			return nil
		})
	}
	return ends, g.Wait()
}

// aheadOf reports whether the chains show a command that s lacks.
func (e *chainEnds) aheadOf(s *fsm.State) bool {
	return e.epoch > s.HighestEpoch() || e.applied > s.AppliedIndex()
}
