package node

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/journal"
)

// askSealerTimeout bounds the question for one node's journal buckets.
const askSealerTimeout = time.Second

// couldSeal reports whether a node with some journal buckets has enough of a chain's. One whose id it
// has not read yet counts by its URL.
func couldSeal(named []fragment.JournalBucket, c *fsm.Chain) bool {
	have := 0
	for _, m := range c.JournalBuckets {
		if slices.ContainsFunc(named, func(b fragment.JournalBucket) bool { return b.ID == m.ID || b.ID == "" && b.URL == m.URL }) {
			have++
		}
	}
	return have >= journal.FenceQuorum(len(c.JournalBuckets))
}

// named returns the journal buckets of the settings.
func (j *journalBuckets) named() (all []fragment.JournalBucket) {
	for _, b := range j.set.Status() {
		all = append(all, b.JournalBucket)
	}
	return all
}

// openInBuckets returns the open chains with journal buckets.
func openInBuckets(s *fsm.State) (all []*fsm.Chain) {
	for c := range s.Unsealed() {
		if c.State == fsm.ChainOpen && len(c.JournalBuckets) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// unsealable returns the open chains of other nodes that this node could not seal.
func (j *journalBuckets) unsealable(m *cluster.Member) (all []*adminv1.UnsealableChain) {
	named, me := j.named(), m.Identity()
	m.View(func(s *fsm.State) {
		for _, c := range openInBuckets(s) {
			writer, known := s.Node(c.Node)
			if !known || c.Node == me || couldSeal(named, c) {
				continue
			}
			x := &adminv1.UnsealableChain{ChainEpoch: uint64(c.Epoch), NodeId: writer.Name}
			for _, b := range c.JournalBuckets {
				x.Members = append(x.Members, b.URL)
			}
			all = append(all, x)
		}
	})
	return all
}

// warnOfUnsealable logs such a chain until ctx ends, once for each writer and its journal buckets.
func (j *journalBuckets) warnOfUnsealable(ctx context.Context, m *cluster.Member, logger *slog.Logger) {
	warned := make(map[[2]string]bool)
	for {
		changed := m.Changed()
		for _, c := range j.unsealable(m) {
			buckets := strings.Join(c.GetMembers(), ",")
			if key := [2]string{c.GetNodeId(), buckets}; !warned[key] {
				warned[key] = true
				logger.Warn("this node could not take over another node's journal logs; set journal_buckets alike at all nodes",
					"writer", c.GetNodeId(), "chain", c.GetChainEpoch(), "buckets", buckets)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// markUnsealable notes the chains that only their writers could seal. If all nodes have the same settings, it asks one at most.
func markUnsealable(ctx context.Context, n *Node, nodes []*adminv1.Node) {
	var left []*fsm.Chain
	n.member.View(func(s *fsm.State) { left = openInBuckets(s) })
	strike := func(sealer string, named []fragment.JournalBucket) {
		left = slices.DeleteFunc(left, func(c *fsm.Chain) bool { return c.Node != sealer && couldSeal(named, c) })
	}
	me := n.member.Identity()
	strike(me, n.journals.buckets.named())
	for _, x := range nodes {
		other := x.GetIdentity()
		if other != me && x.GetLeaseHeld() && slices.ContainsFunc(left, func(c *fsm.Chain) bool { return c.Node != other }) {
			strike(other, namedBy(ctx, n, other))
		}
	}
	for _, x := range nodes {
		for _, c := range left {
			if c.Node == x.GetIdentity() {
				x.UnsealableChainEpochs = append(x.UnsealableChainEpochs, uint64(c.Epoch))
			}
		}
	}
}

// namedBy returns another node's journal buckets. One that does not answer cannot be counted on, and has none.
func namedBy(ctx context.Context, n *Node, identity string) (all []fragment.JournalBucket) {
	ctx, cancel := context.WithTimeout(ctx, askSealerTimeout)
	defer cancel()
	status, err := viaNode(ctx, n, identity, func(a *client.Admin) (*adminv1.GetStatusResponse, error) { return a.Status(ctx) })
	if err != nil {
		n.cfg.Logger.Debug("ask a node for its journal buckets", "identity", identity, "err", err)
	}
	for _, b := range status.GetJournals().GetBuckets() {
		all = append(all, fragment.JournalBucket{ID: b.GetMemberId(), URL: b.GetUrl()})
	}
	return all
}
