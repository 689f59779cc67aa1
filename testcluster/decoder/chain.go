package decoder

import (
	"cmp"
	"fmt"
	"slices"
)

// chain is the objects of one chain epoch.
type chain struct {
	chainRecord // zero if the checkpoint does not know the chain

	epoch   uint64
	keys    map[uint64]string // of its objects
	indexes []indexKey
	end     uint64                    // objects [1, end) are part of it
	final   bool                      // the last object read is a final fragment
	gaps    map[uint64]bool           // those that are gaps
	held    map[uint64]map[uint64]Row // the slices of each object, by attachment
}

type indexKey struct {
	key, sum string
	from, to uint64
}

// read takes in the chain up to its seal or its open end: compacted cuts by their indexes, and
// the rest object by object.
func (c *chain) read(b *bucket) error {
	if c.retired {
		return nil
	}
	if key, ok := c.keys[0]; ok {
		if err := b.use(key, c.epoch, 0, func(o *Object, _ []byte) { must(o.Kind == Opening, "no opening") }); err != nil {
			return err
		}
	}
	sealed := false
	for c.end = 1; !sealed; {
		if k, ok := c.compactedCut(c.end, c.end+1); ok {
			if err := c.readCompacted(b, k); err != nil {
				return err
			}
			c.end = k.to
			continue
		}
		if c.keys[c.end] == "" {
			break
		}
		if err := b.use(c.keys[c.end], c.epoch, c.end, func(o *Object, _ []byte) { sealed = c.take(b, o) }); err != nil {
			return err
		}
		if !sealed {
			c.end++
		}
	}
	if c.end < c.cutEnd() || c.end <= c.durable || c.sealAt > 0 && (c.end != c.sealAt || !sealed) {
		return fmt.Errorf("chains/%016x/%016x: %w: the checkpoint says that the chain does not end here", c.epoch, c.end, ErrDamaged)
	}
	if !sealed {
		if err := c.open(b); err != nil {
			return err
		}
	}
	return c.close(b)
}

// compactedCut returns the first compacted cut that holds any of the objects [from, to).
func (c *chain) compactedCut(from, to uint64) (cut, bool) {
	for _, k := range c.cuts {
		if k.compacted() && k.from < to && from < k.to {
			return k, true
		}
	}
	return cut{}, false
}

// take adds what an object tells of logs, and says whether it is the seal.
func (c *chain) take(b *bucket, o *Object) (sealed bool) {
	must(!c.final || o.Kind == Seal || o.Kind == Gap, "kind %d behind a final fragment", o.Kind)
	c.final = o.Recovered != nil && o.Recovered.Final == 1
	switch o.Kind {
	case Seal:
		return true
	case Gap:
		c.gaps[o.N] = true
		return false
	}
	must(o.Kind == Fragment, "kind %d in a chain", o.Kind)
	for _, e := range o.Ends {
		b.stay(c, e.Log, e.Attachment).reach(e.LSN)
	}
	for _, a := range o.Attached {
		b.stay(c, a.Log, a.Attachment).attach(a)
	}
	held := make(map[uint64]Row)
	for _, s := range o.Slices {
		b.stay(c, s.Log, s.Attachment).add(s)
		held[s.Attachment] = s.row(Job{}, o.N)
	}
	c.held[o.N] = held
	if o.Index != nil {
		c.compare(o.Index)
	}
	return false
}

// open makes sure that the hole at the end is one: no object behind it may say that
// one was there.
func (c *chain) open(b *bucket) error {
	for _, n := range sorted(c.keys) {
		if n < c.end {
			continue
		}
		if err := b.use(c.keys[n], c.epoch, n, func(o *Object, _ []byte) {
			must(o.Kind == Fragment && o.Durable < c.end, "object %d is lost: it was there before this one", c.end)
		}); err != nil {
			return err
		}
	}
	return nil
}

// close holds the index objects against the chain. Where there are gaps, they tell
// how far the logs were.
func (c *chain) close(b *bucket) error {
	slices.SortFunc(c.indexes, func(x, y indexKey) int { return cmp.Compare(x.to, y.to) })
	for _, k := range c.indexes {
		if _, replaced := c.compactedCut(min(k.from, k.to-1), k.to); replaced {
			continue
		}
		if err := b.use(k.key, c.epoch, k.to, func(o *Object, body []byte) {
			index := indexOf(o, b.get)
			must(!index.Compacted && index.From == k.from && fmt.Sprintf("%08x", crc(body)) == k.sum, "the index of another range")
			must(k.to <= c.end, "it speaks of object %d, and the chain ends at %d", k.to-1, c.end)
			c.compare(index)
			for _, s := range index.States {
				if x := b.stay(c, s.Log, s.Attachment); len(c.gaps) > 0 && s.End > x.next {
					x.reach(s.End)
				}
			}
		}); err != nil {
			return err
		}
	}
	return nil
}

// compare holds an index against the slices that it speaks of. What it says of a gap, or
// of an object that was compacted since, nothing else tells.
func (c *chain) compare(x *Index) {
	left := 0
	for n := x.From; n < x.To; n++ {
		left += len(c.held[n])
	}
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			if _, gone := c.compactedCut(r.N, r.N+1); !gone && !r.Lost && !c.gaps[r.N] {
				must(c.held[r.N][l.Attachment] == r, "the index says %+v of log %d, object %d says %+v", r, l.Log, r.N, c.held[r.N][l.Attachment])
				left--
			}
		}
	}
	must(left == 0, "the index of [%d, %d) leaves out %d slices", x.From, x.To, left)
}
