package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// checkSameJournalBuckets refuses to accept the loss of a chain's journal buckets while a running node cannot use
// one that another node can. Any node may be the sealer, and it keeps only what its own buckets hold.
func checkSameJournalBuckets(ctx context.Context, n *Node, e fragment.Epoch) error {
	var members []fragment.JournalBucket
	n.member.View(func(s *fsm.State) {
		if c, ok := s.Chain(e); ok && c.State == fsm.ChainSealing {
			members = c.JournalBuckets
		}
	})
	if len(members) == 0 {
		return nil
	}
	all, err := journalBucketsOfNodes(ctx, n)
	if err != nil {
		return err
	}
	for _, user := range all {
		for _, b := range user.buckets {
			isMember := slices.ContainsFunc(members, func(m fragment.JournalBucket) bool { return m.ID == b.GetMemberId() })
			lacking := slices.IndexFunc(all, func(other nodeBuckets) bool { return !other.canUse(b) })
			if isMember && b.GetCanSeal() && lacking >= 0 {
				return fmt.Errorf("%w: node %s can use the journal bucket %s of chain %d, and node %s would give up its entries: set journal_buckets alike at both and let both reach it, or stop %[5]s",
					api.ErrForbidden, user.node, b.GetUrl(), uint64(e), all[lacking].node)
			}
		}
	}
	return nil
}

// nodeBuckets are the journal buckets of a node's settings.
type nodeBuckets struct {
	node    string
	buckets []*adminv1.JournalBucket
}

func (n nodeBuckets) canUse(b *adminv1.JournalBucket) bool {
	return slices.ContainsFunc(n.buckets, func(own *adminv1.JournalBucket) bool {
		return own.GetMemberId() == b.GetMemberId() && own.GetCanSeal()
	})
}

// journalBucketsOfNodes asks the nodes that run, and this one.
func journalBucketsOfNodes(ctx context.Context, n *Node) (all []nodeBuckets, _ error) {
	var nodes []*fsm.Node
	n.member.View(func(s *fsm.State) { nodes = slices.Collect(s.Nodes()) })
	for _, other := range nodes {
		var status *adminv1.GetStatusResponse
		var err error
		switch {
		case other.Identity == n.member.Identity():
			status, err = n.Status(ctx)
		case !other.Removed && n.member.Renews(other.Identity):
			status, err = viaNode(ctx, n, other.Identity, func(a *client.Admin) (*adminv1.GetStatusResponse, error) { return a.Status(ctx) })
		default:
			continue
		}
		if err != nil {
			return nil, notNow("ask node "+other.Name+" for its journal buckets", err)
		}
		all = append(all, nodeBuckets{other.Name, status.GetJournals().GetBuckets()})
	}
	return all, nil
}
