package decoder

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

type (
	// Job names a compaction. It is zero where an object is a fragment.
	Job struct{ Incarnation, Index uint64 }
	// Listed is a fragment or a pack that rows of a compacted index point into.
	Listed struct {
		Job      Job
		N, Bytes uint64
	}
)

// name is how keys spell a job, or a checkpoint.
func (j Job) name() string { return fmt.Sprintf("%016x-%016x", j.Incarnation, j.Index) }

func (c *cursor) compactedIndex() *Index {
	x := &Index{From: c.uvarint(), Compacted: true}
	x.To = x.From + c.uvarint()
	must(x.To > x.From, "a compacted index of no objects")
	var last Listed
	x.Objects = list(c, func() Listed {
		o := Listed{Job{c.uvarint(), c.uvarint()}, c.uvarint(), c.uvarint()}
		order := cmp.Or(cmp.Compare(o.Job.Incarnation, last.Job.Incarnation), cmp.Compare(o.Job.Index, last.Job.Index), cmp.Compare(o.N, last.N))
		must(order > 0, "objects out of order")
		must(o.Job == Job{} && o.N >= x.From && o.N < x.To || min(o.Job.Incarnation, o.Job.Index, o.N) >= 1, "object %+v", o)
		last = o
		return o
	})
	x.Logs = c.indexLogs(func(r *Row, place uint64) {
		if r.Job, r.N = (Job{}), place; !r.Lost {
			r.Job, r.N = x.Objects[place].Job, x.Objects[place].N
		}
	}, x)
	x.States = list(c, c.state)
	return x
}

// readCompacted takes in the slices that the index of a compacted cut points to.
func (c *chain) readCompacted(b *bucket, k cut) error {
	x, err := c.compactedIndex(b, k)
	if err != nil {
		return err
	}
	held := make(map[Listed][]Slice) // Bytes is left out of the key
	for _, l := range x.Objects {
		key := fmt.Sprintf("chains/%016x/%016x", c.epoch, l.N)
		if l.Job != (Job{}) {
			key = fmt.Sprintf("packs/%016x/%s-%016x", c.epoch, l.Job.name(), l.N)
		}
		if err := b.use(key, c.epoch, l.N, func(o *Object, _ []byte) {
			must(o.Kind == Fragment && l.Job == Job{} || o.Kind == Pack && l.Job == Job{o.Incarnation, o.Applied}, "another kind, or another job")
			last := o.Slices[len(o.Slices)-1]
			must(last.Offset+last.Length-headLen == l.Bytes, "%s says that its slices have %d bytes", k.key, l.Bytes)
			held[Listed{Job: l.Job, N: l.N}] = o.Slices
		}); err != nil {
			return err
		}
	}
	if err := attempt(func() { c.takeRows(b, x, held) }); err != nil {
		return fmt.Errorf("%s: %w", k.key, err)
	}
	return nil
}

// compactedIndex reads either copy of the index of a cut.
func (c *chain) compactedIndex(b *bucket, k cut) (x *Index, err error) {
	var errs []error
	for _, key := range []string{k.key, strings.TrimSuffix(k.key, "index-a") + "index-b"} {
		err := b.use(key, c.epoch, k.to, func(o *Object, body []byte) {
			must(uint64(len(body)) == k.size && crc(body) == k.sum, "not the index that the checkpoint names")
			x = indexOf(o, b.get)
			must(x.Compacted && x.From == k.from, "the index of another range")
		})
		if err == nil {
			return x, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// takeRows adds the slice of each row to its log. Whatever no row holds up to the end that the
// states give is noted as lost; the trim point removes it again if it was trimmed.
func (c *chain) takeRows(b *bucket, x *Index, held map[Listed][]Slice) {
	for _, l := range x.Logs {
		s := b.stay(c, l.Log, l.Attachment)
		for _, r := range l.Rows {
			if r.Lost {
				s.reach(r.First)
				s.reach(r.First + r.Count)
				continue
			}
			origin := r.Origin
			r.Origin = Origin{}
			all := held[Listed{Job: r.Job, N: r.N}]
			i := slices.IndexFunc(all, func(s Slice) bool { return s.Log == l.Log && s.Attachment == l.Attachment && s.row(r.Job, r.N) == r })
			must(i >= 0, "row %+v of log %d is no slice of its object", r, l.Log)
			all[i].checkSteps(origin)
			s.add(all[i])
		}
	}
	for _, s := range x.States {
		b.stay(c, s.Log, s.Attachment).reach(s.End)
	}
}
