package fragment

import (
	"cmp"
	"slices"
)

// Job names one compaction: the incarnation and the Raft index of the command that began
// it. No two compactions of a cluster have the same.
type Job struct{ Incarnation, Index uint64 }

// IsZero reports whether j names no compaction.
func (j Job) IsZero() bool { return j == Job{} }

// Compare orders jobs by when they began.
func (j Job) Compare(o Job) int {
	return cmp.Or(cmp.Compare(j.Incarnation, o.Incarnation), cmp.Compare(j.Index, o.Index))
}

// ObjectID names an object of a chain that holds slices: pack N of a job, or fragment N
// if Job is zero.
type ObjectID struct {
	Job Job
	N   uint64
}

// Key returns the object's key in the bucket.
func (o ObjectID) Key(e Epoch) string {
	if o.Job.IsZero() {
		return ChainKey(e, o.N)
	}
	return PackKey(e, o.Job, o.N)
}

// Compare orders fragments before packs, and both by when they were written.
func (o ObjectID) Compare(p ObjectID) int { return cmp.Or(o.Job.Compare(p.Job), cmp.Compare(o.N, p.N)) }

// PackBuilder collects the batches of one pack. A pack has the layout of a fragment, but
// a log may have several slices in it. Not safe for concurrent use. The zero value is ready.
type PackBuilder struct {
	done []*building // slices that no batch continues
	open Builder
}

// packedOrigin is the origin of a slice that is being built.
type packedOrigin struct {
	Origin
	exact    bool // each batch is known to be from one fragment
	steps    []byte
	stepFrom LSN // the first LSN from the fragment Last
}

// Add puts a stamped batch behind those of its log. The batch starts a new slice unless it
// continues the log's last one. The batches of a log must come in the order of their LSNs.
// bound is that of Builder.Add. origin may be zero.
func (p *PackBuilder) Add(log LogID, b Batch, bound TimeBound, origin Origin) {
	exact := origin.First > 0 && origin.First == origin.Last
	if s := p.open.slices[log]; s != nil && (s.slice.End() != b.From() || s.slice.Attachment != b.Attachment() || s.packed.exact != exact) {
		p.done = append(p.done, s)
		delete(p.open.slices, log)
	}
	p.open.Add(log, b, bound)
	s := p.open.slices[log]
	if s.packed == nil {
		s.packed = &packedOrigin{Origin: origin, exact: exact, stepFrom: b.From()}
	}
	if o := s.packed; exact && origin.Last > o.Last {
		o.steps = appendStep(o.steps, b.From()-o.stepFrom, origin.Last-o.Last)
		o.stepFrom = b.From()
	}
	s.packed.Last = max(s.packed.Last, origin.Last)
}

// Origin returns that of slice i of the frozen pack, for its row.
func (p *PackBuilder) Origin(i int) Origin { return p.open.order[i].packed.Origin }

// Len is about how large the pack would be, in bytes; 0 while it is empty.
func (p *PackBuilder) Len() int { return p.open.Len() }

// Freeze makes pack n of a job. Nothing may be added after it.
func (p *PackBuilder) Freeze(cluster ClusterID, e Epoch, j Job, n uint64) Frozen {
	all := slices.Clone(p.done)
	for _, s := range p.open.slices {
		all = append(all, s)
	}
	for _, s := range all {
		s.slice.Steps = Steps(s.packed.steps)
	}
	d := &Directory{}
	p.open.layout(all, d)
	return p.open.Freeze(Head{Kind: KindPack, Epoch: e, N: n, Cluster: cluster, Incarnation: j.Incarnation, Applied: j.Index}, d)
}

// Job returns the compaction that wrote a pack, and zero for every other kind.
func (h Head) Job() Job {
	if h.Kind != KindPack {
		return Job{}
	}
	return Job{Incarnation: h.Incarnation, Index: h.Applied}
}
