// Package chainmeta turns what the metadata say of a chain into the types of package segment.
// Those two packages do not import each other. It also lists the objects that a chain needs.
package chainmeta

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// Chain returns a chain's identity.
func Chain(cluster fragment.ClusterID, c *fsm.Chain) segment.Chain {
	return segment.Chain{Cluster: cluster, Incarnation: c.Incarnation, Epoch: c.Epoch, Node: c.Node, Boot: c.Boot, Window: uint64(c.Window)}
}

// Sealed returns the range from a chain's last cut to its seal; nil if it is not sealed.
func Sealed(c *fsm.Chain) *fragment.Cut {
	if c.State != fsm.ChainSealed {
		return nil
	}
	return &fragment.Cut{From: CutsEnd(c), To: c.Seal.At, Index: c.Seal.Index}
}

// Attachments lists the logs whose last extent is on a chain. Deleted logs in the trash count, so that
// they too show a loss at the chain's end when they are restored.
func Attachments(m *fsm.State, e fragment.Epoch) (all []segment.Stay) {
	for l := range m.LogsOn(e) {
		x, _ := l.Last()
		all = append(all, segment.Stay{Log: l.ID, Attachment: x.Attachment, First: x.First})
	}
	for item := range m.Trash() {
		if item.Reason != fsm.TrashDeleted {
			continue
		}
		for _, l := range item.Logs {
			if x, ok := l.Last(); ok && x.End == 0 && x.Epoch == e {
				all = append(all, segment.Stay{Log: l.ID, Attachment: x.Attachment, First: x.First})
			}
		}
	}
	return all
}

// Indexes returns the indexes of cuts.
func Indexes(cuts []fragment.Cut) []fragment.IndexRef {
	all := make([]fragment.IndexRef, len(cuts))
	for i, c := range cuts {
		all[i] = c.Index
	}
	return all
}
