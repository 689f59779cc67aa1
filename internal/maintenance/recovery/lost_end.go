package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/chainmeta"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// sealedInUse returns the beginning of a request for each sealed chain that a log still needs.
func (r *Recovery) sealedInUse() (all []segment.SealRequest) {
	unused := r.State().Retirable()
	for c := range r.State().Chains() {
		if _, isUnused := slices.BinarySearch(unused, c.Epoch); c.State != fsm.ChainSealed || c.Retired || isUnused {
			continue
		}
		cuts := append(chainmeta.Cuts(c.Cuts), *chainmeta.Sealed(c))
		all = append(all, segment.SealRequest{Chain: chainmeta.Chain(r.ClusterID(), c), Cuts: cuts})
	}
	return all
}

// hasLostEnd reports whether a chain needs new indexes. A conversion gives nothing up, so it makes none.
func (r *Recovery) hasLostEnd(ctx context.Context, q segment.SealRequest) (bool, error) {
	if r.convert {
		return false, nil
	}
	err := indexstore.CheckEnd(ctx, r.view, chainmeta.Indexes(q.Cuts))
	if errors.Is(err, indexstore.ErrEndLost) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the last index of chain %d: %w", uint64(q.Chain.Epoch), err)
	}
	return false, nil
}

// reindexRequest adds what the metadata and the other chains know of the logs on a chain.
func (r *Recovery) reindexRequest(q segment.SealRequest, f cluster.Found) reindex.Request {
	s := r.State()
	request := reindex.Request{
		SealRequest: q, Transactions: s.UsesTransactions(),
		// A compaction's job has the index of its command, which is never the first. A preview has no incarnation.
		Job: fragment.Job{Incarnation: cmp.Or(r.Incarnation(), math.MaxUint64), Index: 1},
	}
	for l := range s.Logs("") {
		for _, x := range l.AllExtents() {
			if x.Epoch == q.Chain.Epoch {
				reached := cmp.Or(x.End, max(x.First, l.First))
				request.Reached = append(request.Reached, fragment.End{Log: l.ID, Attachment: x.Attachment, LSN: reached})
			}
		}
	}
	last := lastAttachments(f)
	for _, k := range slices.Concat(q.Attached, chainmeta.Attachments(s, q.Chain.Epoch)) {
		movedOn := k.Attachment < last[k.Log]
		if !movedOn && !isWrittenOnce(s, k.Log) {
			request.Open = append(request.Open, k)
		}
	}
	return request
}

// isWrittenOnce reports whether a log is a base or holds a snapshot. The metadata know where a finished one ends.
func isWrittenOnce(s *fsm.State, id fragment.LogID) bool {
	l, ok := s.Log(id)
	if !ok {
		return false
	}
	_, isSnapshot := fsm.SnapshotOwner(l.Name)
	return isSnapshot || fsm.IsBase(l.Name)
}
