package decoder

type (
	// Fork is what a log has from the log that it was forked from.
	Fork struct {
		At         uint64
		Time       int64
		Ancestors  []Ancestor
		Shared     []SharedExtent
		SharedKeys [][16]byte // of Shared, in an attach record of an encrypted log
	}
	// Ancestor is a log that a fork descends from.
	Ancestor struct {
		Log  uint64
		Name string
	}
	// SharedExtent is a range of a fork that another log stored.
	SharedExtent struct{ Log, Epoch, Attachment, First, End uint64 }
)

// forks reads the section that adds forks to attach records.
func (o *Object) forks(c *cursor) {
	var next uint64
	list(c, func() *Fork {
		i := c.uvarint()
		must(next <= i && i < uint64(len(o.Attached)), "a fork for attach record %d", i)
		f := &Fork{At: c.uvarint(), Time: c.zigzag()}
		f.Ancestors = list(c, func() Ancestor { return Ancestor{c.uvarint(), c.text()} })
		for range c.uvarint() {
			f.Shared = append(f.Shared, SharedExtent{c.uvarint(), c.uvarint(), c.uvarint(), c.uvarint(), c.uvarint()})
		}
		o.Attached[i].Fork, next = f, i+1
		return f
	})
}

// share begins a log with the entries of its shared extents. f is nil if it is no fork.
func (b *bucket) share(l *Log, f *Fork) {
	if f == nil {
		return
	}
	for _, x := range f.Shared {
		l.reach(x.First, x.Epoch)
		if s := b.stays[x.Attachment]; s != nil {
			must(s.log == x.Log && s.epoch == x.Epoch, "attachment %d is not where fork %d says", x.Attachment, l.ID)
			l.add(s.before(x.End))
		}
		l.reach(x.End, x.Epoch)
	}
	l.reach(f.At, 0)
}

// listedExtentsMax is how many shared extents an attach record lists.
const listedExtentsMax = 4096

// inherit begins a log with the entries before the extents that its attach record lists. f is nil if it is no fork.
func (l *Log) inherit(f *Fork, logs map[uint64]*Log) {
	if f == nil || len(f.Shared) < listedExtentsMax {
		return
	}
	must(len(f.Shared) == listedExtentsMax, "the attach record of fork %d lists %d extents", l.ID, len(f.Shared))
	oldest := f.Shared[0]
	source := logs[oldest.Log]
	for _, a := range f.Ancestors {
		if source == nil && a.Log > oldest.Log {
			source = logs[a.Log]
		}
	}
	if source != nil {
		all := &stay{first: 1, next: source.Next, entries: source.Entries, lost: source.Lost}
		l.add(all.before(oldest.First))
	}
}
