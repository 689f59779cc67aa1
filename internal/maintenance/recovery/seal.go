package recovery

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/chainmeta"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

// sealsAtOnce bounds the chains that a recovery seals or checks at the same time.
const sealsAtOnce = 8

// sealing seals chains as a node would that takes over, and keeps the results.
type sealing struct {
	*Recovery
	store segment.Store
	// preview leaves the journals as they are, and leaves out the chains whose ends the bucket shows.
	preview bool

	mu      sync.Mutex // guards what follows while run works on several chains
	seals   map[fragment.Epoch]fsm.Seal
	rebuilt map[fragment.Epoch]reindex.Result
	skipped []cluster.LostRange // for lack of journals, in all runs
	missing []string            // why journals were lacking, in all runs
}

// chainToSeal is a chain that may need a seal or new indexes.
type chainToSeal struct {
	request segment.SealRequest
	found   *offline.FoundChain // may be nil
	sealed  bool                // in the metadata
	lostEnd bool
}

// run seals the chains that are not known to be, and gives new indexes to all that have lost their last ones.
func (s *sealing) run(ctx context.Context, f cluster.Found) error {
	s.seals = make(map[fragment.Epoch]fsm.Seal)
	s.rebuilt = make(map[fragment.Epoch]reindex.Result)
	chains, err := s.chains(ctx, f)
	if err != nil {
		return err
	}
	var large []*chainToSeal
	g, together := errgroup.WithContext(ctx)
	g.SetLimit(sealsAtOnce)
	for _, c := range chains {
		switch {
		case c.lostEnd, s.needsJournals(c.found, f):
			large = append(large, c)
		case !c.sealed && !s.preview:
			g.Go(func() error { return s.seal(together, c, f) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, c := range large { // one at a time, because each holds its journal or its rows in memory
		if err := s.seal(ctx, c, f); err != nil {
			return err
		}
	}
	return nil
}

// chains returns all chains that are unsealed or in use.
func (s *sealing) chains(ctx context.Context, f cluster.Found) ([]*chainToSeal, error) {
	var all []*chainToSeal
	for _, q := range s.unsealed(f) {
		all = append(all, &chainToSeal{request: q})
	}
	for _, q := range s.sealedInUse() {
		all = append(all, &chainToSeal{request: q, sealed: true})
	}
	found := make(map[fragment.Epoch]*offline.FoundChain)
	for _, x := range f.Chains {
		found[x.Epoch] = x
	}
	g, checking := errgroup.WithContext(ctx)
	g.SetLimit(sealsAtOnce)
	for _, c := range all {
		if !c.sealed {
			c.found = found[c.request.Chain.Epoch]
		}
		s.completeRequest(&c.request, c.found, f)
		g.Go(func() (err error) {
			c.lostEnd, err = s.hasLostEnd(checking, c.request)
			return err
		})
	}
	return all, g.Wait()
}

func (s *sealing) seal(ctx context.Context, c *chainToSeal, f cluster.Found) error {
	q := c.request
	if s.preview {
		q.Logger = nil
	}
	if c.sealed {
		q.Attached = chainmeta.Attachments(s.State(), q.Chain.Epoch)
	}
	if err := s.withJournals(ctx, &q, c.found, f); err != nil {
		return err
	}
	sealed, err := s.write(ctx, q, c.lostEnd, f)
	if err != nil || c.sealed {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.Tail != nil {
		s.skipped = append(s.skipped, skippedIn(sealed)...)
	}
	s.seals[q.Chain.Epoch] = fsm.Seal{At: sealed.At, Index: fsm.Ref(sealed.Index)}
	return nil
}

// write stores the seal and the indexes that end with it.
func (s *sealing) write(ctx context.Context, q segment.SealRequest, lostEnd bool, f cluster.Found) (segment.Sealed, error) {
	if !lostEnd {
		return segment.Seal(ctx, s.store, q)
	}
	rebuilt, sealed, err := reindex.Run(ctx, s.store, s.reindexRequest(q, f))
	if err != nil {
		return sealed, fmt.Errorf("rebuild the last indexes of chain %d: %w", uint64(q.Chain.Epoch), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rebuilt[q.Chain.Epoch] = rebuilt
	return sealed, nil
}

// addTo adds what the adoption does not know to its report, which may be nil.
func (s *sealing) addTo(report *cluster.RecoveryReport) {
	if report == nil {
		return
	}
	addLost(report, s.skipped)
	report.JournalsMissing = slices.Sorted(slices.Values(s.missing))
	report.ClusterObjectLost = s.clusterObject != nil
}

// unsealed returns the beginning of a request for each chain whose seal the metadata lack.
func (r *Recovery) unsealed(f cluster.Found) (all []segment.SealRequest) {
	for c := range r.State().Unsealed() {
		q := segment.SealRequest{Chain: segment.Chain{Epoch: c.Epoch, Node: c.Node, Boot: c.Boot, Window: uint64(c.Window)}, Durable: c.DurableHint}
		q.Cuts, q.Attached = chainmeta.Cuts(c.Cuts), chainmeta.Attachments(r.State(), c.Epoch)
		all = append(all, q)
	}
	for _, x := range f.Chains {
		if _, known := r.State().Chain(x.Epoch); known || !x.Written() {
			continue
		}
		q := segment.SealRequest{Chain: segment.Chain{Epoch: x.Epoch, Window: fsm.WindowMax}}
		if o := x.Opening; o != nil {
			q.Chain.Node = o.Node
			q.Chain.Boot = o.Boot
			q.Chain.Window = uint64(o.Window)
		}
		all = append(all, q)
	}
	return all
}

// completeRequest adds what the bucket tells of a chain, and who seals it. x may be nil.
func (r *Recovery) completeRequest(q *segment.SealRequest, x *offline.FoundChain, f cluster.Found) {
	if x != nil {
		q.Durable = max(q.Durable, x.Durable)
		for _, stay := range x.Stays {
			if ended(r.State(), stay) {
				continue
			}
			q.Attached = append(q.Attached, segment.Stay{Log: stay.Log, Attachment: stay.Attachment, First: max(stay.First, 1)})
		}
	}
	q.Cuts = append(q.Cuts, chainmeta.Cuts(f.Cuts[q.Chain.Epoch])...)
	q.Chain.Cluster = r.ClusterID()
	q.Sealer = segment.Chain{Cluster: r.ClusterID(), Incarnation: r.Incarnation(), Node: r.Identity(), Boot: 1, Nonce: r.Nonce()}
	q.Applied, q.Logger = r.Applied(), r.cfg.Logger
	q.SplitIndex = r.State().Require(fsm.LevelSplitIndexes) == nil
}
