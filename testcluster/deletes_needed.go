package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// deletedObject is what is about to be deleted.
type deletedObject struct {
	key     string
	epoch   fragment.Epoch // 0: it belongs to no chain
	inChain bool           // it lies under chains/
	n       uint64         // its number there
	job     fragment.Job   // that wrote it, if it lies under packs/ or is a part
	isPart  bool           // of an index
	// permanent says that it is not a readable fragment, and the first object under its key.
	// A slow sealer may put a false seal or gap where a fragment was collected.
	permanent bool
	slices    []fragment.Slice
	record    checkpoint.ID // if it is a record of a stateless node's metadata; a true fence is permanent
}

func describeDeleted(key string, body []byte, deletedBefore bool) deletedObject {
	o := deletedObject{key: key}
	if f, err := fragment.Decode(body); err == nil {
		o.slices = f.Directory.Slices
	}
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		head, err := fragment.DecodeHead(body[:min(len(body), fragment.HeadLen)])
		o.epoch = e
		o.inChain = true
		o.n = n
		o.permanent = !deletedBefore && (err != nil || head.Kind != fragment.KindFragment)
	} else if e, id, err := fragment.ParsePackKey(key); err == nil {
		o.epoch = e
		o.job = id.Job
	} else if e, _, _, _, err := fragment.ParseIndexKey(key); err == nil {
		o.epoch = e
	} else if e, id, ok := checked.ParsePartKey(key); ok {
		o.epoch = e
		o.job = id.Job
		o.isPart = true
	} else if id, ok := metalog.ParseKey(key); ok {
		head, err := metalog.DecodeHead(key, body)
		o.record = id
		o.permanent = !deletedBefore && (err != nil || head.Fence)
	}
	return o
}

// needsRecord says why a record of the metadata is needed, if it is.
func (s *deleteCheck) needsRecord(o deletedObject) string {
	switch {
	case o.permanent:
		return "it is a fence"
	case len(s.checkpoints) < 2 || o.record.Compare(s.checkpoints[0]) > 0:
		return "one of the two newest checkpoints lacks it"
	}
	return ""
}

func (o deletedObject) isRecord() bool { return o.record != checkpoint.ID{} }

// metadataView is what one state of the metadata says about an object. It outlives the state's lock.
type metadataView struct {
	name  string
	id    checkpoint.ID
	chain *fsm.Chain // nil: unknown
	live  []logSpan  // the object's entries that their log, a fork of it or the trash still needs
}

// logSpan is the entries [from, to) of a log.
type logSpan struct {
	log      fragment.LogID
	from, to fragment.LSN
}

func metadataViewOf(m *fsm.State, name string, o deletedObject) metadataView {
	v := metadataView{name: name, id: checkpoint.Of(m)}
	v.chain, _ = m.Chain(o.epoch)
	for _, x := range o.slices {
		end := x.First + fragment.LSN(x.Count)
		if l, ok := m.Log(x.Log); ok && end > l.First {
			v.live = append(v.live, logSpan{x.Log, max(x.First, l.First), end})
		}
	}
	// Not by State.Uses, which is what the compactor relies on.
	for l := range m.Logs("") {
		v.addShared(l, o)
	}
	for item := range m.Trash() {
		for _, l := range item.Logs {
			v.addShared(l.Log, o)
			v.addTrashed(l, o)
		}
	}
	return v
}

// addShared adds the entries of an object that a fork shares.
func (v *metadataView) addShared(l *fsm.Log, o deletedObject) {
	if l.Fork == nil {
		return
	}
	for _, shared := range l.Fork.Shared {
		for _, x := range o.slices {
			if from, to := max(x.First, l.First), min(x.End(), shared.End); x.Attachment == shared.Attachment && from < to {
				v.live = append(v.live, logSpan{x.Log, from, to})
			}
		}
	}
}

// addTrashed adds the entries of an object that a log had when the trash took it.
func (v *metadataView) addTrashed(l fsm.TrashedLog, o deletedObject) {
	last, _ := l.Last()
	for _, x := range o.slices {
		from, to := max(x.First, l.First), min(x.End(), cmp.Or(l.Tail, fsm.NoEnd))
		if x.Log == l.ID && x.Attachment <= last.Attachment && from < to {
			v.live = append(v.live, logSpan{x.Log, from, to})
		}
	}
}

// neededIn returns why a view needs an object, or "".
func (s *deleteCheck) neededIn(ctx context.Context, v metadataView, o deletedObject) (string, error) {
	c := v.chain
	if c == nil {
		return "its chain is unknown", nil
	}
	cuts := c.Cuts
	if c.State == fsm.ChainSealed {
		cuts = c.Compactable()
	}
	switch {
	case o.inChain && c.State == fsm.ChainSealed && o.n > c.Seal.At:
		return "", nil
	case o.inChain && (o.n == 0 || o.n == c.Seal.At || o.permanent):
		return "it is an opening, a gap or a seal", nil
	case o.inChain && !c.Retired:
		i := slices.IndexFunc(cuts, func(x fragment.Cut) bool { return x.From <= o.n && o.n < x.To })
		if i < 0 || !cuts[i].Compacted() {
			return "it lies in no compacted cut", nil
		}
		cuts = cuts[i : i+1]
	case o.key == c.Seal.Index.Key || slices.ContainsFunc(cuts, func(x fragment.Cut) bool { return slices.Contains(x.Index.Keys(), o.key) }):
		return "it is the index of a cut or of the seal", nil
	case !o.job.IsZero() && (o.job == c.Compaction.Job || o.job.Compare(fragment.Job(v.id)) > 0):
		return "its compaction has not ended", nil
	case o.isPart:
		return s.listedBy(ctx, append(slices.Clip(c.Cuts), fragment.Cut{Index: c.Seal.Index}), o)
	case !o.inChain && o.job.IsZero():
		return "", nil // an index that nothing names
	}
	return s.neededBy(ctx, cuts, v.live, o)
}

// listedBy returns which root of cuts has a part, or "".
func (s *deleteCheck) listedBy(ctx context.Context, cuts []fragment.Cut, o deletedObject) (string, error) {
	for _, c := range cuts {
		if c.Index.Key == "" {
			continue
		}
		x, err := s.index(ctx, c.Index, o.epoch)
		if err != nil {
			return "", err
		}
		if x.objects[o.key] {
			return fmt.Sprintf("root %s has it", c.Index.Key), nil
		}
	}
	return "", nil
}

// neededBy returns why the indexes of cuts need an object that holds live, or "".
func (s *deleteCheck) neededBy(ctx context.Context, cuts []fragment.Cut, live []logSpan, o deletedObject) (string, error) {
	live = slices.Clone(live)
	for _, c := range cuts {
		if !c.Compacted() && len(live) == 0 {
			continue
		}
		x, err := s.index(ctx, c.Index, o.epoch)
		if err != nil {
			return "", err
		}
		if x.objects[o.key] {
			return fmt.Sprintf("index %s points into it", c.Index.Key), nil
		}
		for i := range live {
			for _, has := range x.spans[live[i].log] {
				if has.from <= live[i].from && live[i].from < has.to {
					live[i].from = has.to
				}
			}
		}
		live = slices.DeleteFunc(live, func(x logSpan) bool { return x.from >= x.to })
	}
	if len(live) > 0 {
		return fmt.Sprintf("no index has another place for its entries [%d, %d) of log %d", live[0].from, live[0].to, live[0].log), nil
	}
	return "", nil
}

// indexSummary is what the rows of an index object cover.
type indexSummary struct {
	objects map[string]bool              // by key
	spans   map[fragment.LogID][]logSpan // in order; adjacent ones are joined
}

func (s *deleteCheck) index(ctx context.Context, ref fragment.IndexRef, e fragment.Epoch) (*indexSummary, error) {
	if x := s.indexes[ref]; x != nil {
		return x, nil
	}
	rows, root, err := indexstore.ReadRows(ctx, s, ref)
	if err != nil {
		return nil, err
	}
	x := summarizeIndex(rows, e)
	for c := range root.Copies() {
		x.objects[c.Key] = true
	}
	s.indexes[ref] = x
	return x, nil
}

func summarizeIndex(x *fragment.Index, e fragment.Epoch) *indexSummary {
	sum := &indexSummary{objects: make(map[string]bool), spans: make(map[fragment.LogID][]logSpan)}
	for _, l := range x.Logs {
		spans := sum.spans[l.Log]
		for _, r := range l.Rows {
			sum.objects[r.Object().Key(e)] = true
			end := r.First + fragment.LSN(r.Count)
			if last := len(spans) - 1; last >= 0 && spans[last].to == r.First {
				spans[last].to = end
			} else {
				spans = append(spans, logSpan{l.Log, r.First, end})
			}
		}
		sum.spans[l.Log] = spans
	}
	return sum
}
