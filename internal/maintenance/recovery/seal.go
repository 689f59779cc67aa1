package recovery

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/offline"
)

// sealsAtOnce bounds the chains that a recovery seals or checks at the same time.
const sealsAtOnce = 8

// sealing seals chains as a node would that takes over, and keeps the results.
type sealing struct {
	*Recovery
	store reindex.Store
	// preview leaves the journals as they are, and keeps no seal of a chain whose end the bucket shows.
	preview bool
	turn    sync.Mutex // see reindex.Request.Turn

	mu      sync.Mutex // guards what follows while run works on several chains
	seals   map[fragment.Epoch]fsm.Seal
	rebuilt map[fragment.Epoch]reindex.Result
	skipped []adopt.LostRange // for lack of journals, in all runs
	missing []string          // why journals were lacking, in all runs

	missingBuckets bool                          // some of the lacking journals are buckets
	journalGaps    map[fragment.Epoch]adopt.Gaps // of all runs
}

// chainToSeal is a chain that may need a seal or new indexes.
type chainToSeal struct {
	request segment.SealRequest
	found   *offline.FoundChain // may be nil
	seal    *fragment.Cut       // nil unless the metadata have it
}

// sealAll seals chains until a look finds no new one, and returns that look. From its seal on, nothing is acknowledged
// on a chain. But a node that still runs opens one more before it sees the claim, and that needs a seal too.
func (s *sealing) sealAll(ctx context.Context) (adopt.Found, error) {
	found, err := s.look(ctx)
	if err != nil {
		return found, err
	}
	for {
		if err := s.run(ctx, found); err != nil {
			return found, err
		}
		cuts := found.Cuts
		if found, err = s.look(ctx); err != nil {
			return found, err
		}
		// A seal's index begins where these cuts end. A cut that only this look finds would overlap it.
		found.Cuts = cuts
		found.Seals = s.seals
		found.Rebuilt = s.rebuilt
		found.JournalGaps = s.journalGaps
		if !slices.ContainsFunc(found.Chains, s.isNew) {
			return found, nil
		}
	}
}

// isNew reports whether a chain was opened after the look that the last run had.
func (s *sealing) isNew(x *offline.FoundChain) bool {
	_, known := s.State().Chain(x.Epoch)
	_, sealed := s.seals[x.Epoch]
	return x.Written() && !known && !sealed
}

// run seals the chains that are not known to be, and replaces the lost and damaged derived objects of all chains.
func (s *sealing) run(ctx context.Context, f adopt.Found) error {
	s.seals = make(map[fragment.Epoch]fsm.Seal)
	s.rebuilt = make(map[fragment.Epoch]reindex.Result)
	last := lastAttachments(f)
	var large []*chainToSeal
	g, together := errgroup.WithContext(ctx)
	g.SetLimit(sealsAtOnce)
	for _, c := range s.chains(f) {
		if s.needsJournals(c.found, f) {
			large = append(large, c)
			continue
		}
		g.Go(func() error { return s.seal(together, c, f, last) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, c := range large { // one at a time, because each holds its journal in memory
		if err := s.seal(ctx, c, f, last); err != nil {
			return err
		}
	}
	return nil
}

// chains returns all chains that are not retired. A conversion rebuilds nothing, so it needs only the unsealed ones.
func (s *sealing) chains(f adopt.Found) (all []*chainToSeal) {
	found := make(map[fragment.Epoch]*offline.FoundChain)
	for _, x := range f.Chains {
		found[x.Epoch] = x
	}
	for _, q := range s.unsealed(f) {
		all = append(all, &chainToSeal{request: q, found: found[q.Chain.Epoch]})
	}
	for c := range s.State().Chains() {
		if c.State == fsm.ChainSealed && !c.Retired && !s.convert {
			q := segment.SealRequest{Chain: chainmeta.Chain(s.ClusterID(), c), Cuts: slices.Clone(c.Cuts)}
			all = append(all, &chainToSeal{request: q, seal: chainmeta.Sealed(c)})
		}
	}
	for _, c := range all {
		s.completeRequest(&c.request, c.found, f)
	}
	return all
}

func (s *sealing) seal(ctx context.Context, c *chainToSeal, f adopt.Found, last map[fragment.LogID]fragment.Attachment) error {
	q := reindex.Request{
		SealRequest: c.request, Seal: c.seal, State: s.State(), LastAttachments: last,
		Incarnation: s.Incarnation(), InMemory: s.preview, Turn: &s.turn,
	}
	if s.preview {
		q.Logger = nil
	}
	if err := s.withJournals(ctx, &q.SealRequest, c.found, f); err != nil {
		return err
	}
	rebuilt, sealed, err := s.write(ctx, q)
	if err != nil {
		return err
	}
	if s.cfg.AcceptJournalLoss && !s.preview && c.seal == nil && s.journaled(c.found) {
		if err := s.noteJournalGaps(ctx, q.SealRequest, sealed); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if rebuilt.Changed || len(rebuilt.Damaged) > 0 {
		s.rebuilt[q.Chain.Epoch] = rebuilt
	}
	if q.Tail != nil {
		s.skipped = append(s.skipped, skippedIn(sealed)...)
	}
	bucketShowsEnd := q.Tail == nil && !rebuilt.Changed && len(sealed.Lost) == 0
	if c.seal == nil && (!s.preview || !bucketShowsEnd) {
		s.seals[q.Chain.Epoch] = fsm.Seal{At: sealed.At, Index: sealed.Index}
	}
	return nil
}

// write stores the seal and, unless this is a conversion, the derived objects that are lost.
func (s *sealing) write(ctx context.Context, q reindex.Request) (reindex.Result, segment.Sealed, error) {
	if !s.convert {
		return reindex.Run(ctx, s.store, q)
	}
	sealed, err := segment.Seal(ctx, s.store, q.SealRequest)
	return reindex.Result{}, sealed, err
}

// addTo adds what the adoption does not know to its report, which may be nil.
func (s *sealing) addTo(report *adopt.Report) {
	if report == nil {
		return
	}
	addLost(report, s.skipped)
	report.JournalsMissing = slices.Sorted(slices.Values(s.missing))
	report.JournalBucketsMissing = s.missingBuckets
	report.OriginalJournalBuckets = s.originalsBuckets()
	report.ClusterObjectLost = s.clusterObject != nil
}

// unsealed returns the beginning of a request for each chain whose seal the metadata lack.
func (r *Recovery) unsealed(f adopt.Found) (all []segment.SealRequest) {
	for c := range r.State().Unsealed() {
		q := segment.SealRequest{Chain: segment.Chain{Epoch: c.Epoch, Node: c.Node, Boot: c.Boot, Window: uint64(c.Window)}, Durable: c.DurableHint}
		q.Cuts = slices.Clone(c.Cuts)
		q.Attached = chainmeta.Attachments(r.State(), c.Epoch)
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
func (r *Recovery) completeRequest(q *segment.SealRequest, x *offline.FoundChain, f adopt.Found) {
	if x != nil {
		q.Durable = max(q.Durable, x.Durable)
		for _, stay := range x.Stays {
			if ended(r.State(), stay) {
				continue
			}
			q.Attached = append(q.Attached, segment.Stay{Log: stay.Log, Attachment: stay.Attachment, First: max(stay.First, 1)})
		}
	}
	q.Cuts = append(q.Cuts, f.Cuts[q.Chain.Epoch]...)
	q.Chain.Cluster = r.ClusterID()
	q.Sealer = segment.Chain{Cluster: r.ClusterID(), Incarnation: r.Incarnation(), Node: r.Identity(), Boot: 1, Nonce: r.Nonce()}
	q.Applied = r.Applied()
	q.Logger = r.cfg.Logger
}
