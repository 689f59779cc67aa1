package segment

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// lostUnknown is how many LSNs are skipped if the content of a lost fragment is unknown. It is more than any fragment
// can hold.
const lostUnknown = 1 << 32

// findings accumulates, in order, what a walk finds in a chain: the locations of slices, the states of logs, and the
// LSNs that were in lost objects.
//
// Two sealers may read different objects of one chain, but must produce the same index byte for byte. So links are
// processed in blocks, and a block that has a sum is processed by its sum even if its links were read too. A sum also
// describes objects that have been lost since it was written.
type findings struct {
	epoch   fragment.Epoch
	tally   *tally
	stays   map[fragment.LogID]Stay // the start of each attached log, used until the walk sees its state
	lost    []LostError
	at      uint64 // the number that comes next
	pending []link // links of the current block, not processed yet

	run         uint64                  // number of consecutive lost objects right before tally.to
	last        uint64                  // number of the last lost object
	unaccounted bool                    // lost objects may have held entries that are not accounted for
	accounted   map[fragment.LogID]bool // the logs whose lost entries are accounted for
}

func newFindings(e fragment.Epoch, from uint64, base *fragment.Index, attached []Stay) *findings {
	f := &findings{epoch: e, tally: newTally(from), stays: make(map[fragment.LogID]Stay), at: from}
	if base != nil {
		f.tally.addStates(base.States)
	}
	for _, s := range attached {
		f.stays[s.Log] = s
	}
	return f
}

// next is the number of the object that comes next.
func (f *findings) next() uint64 { return f.at }

// add processes the next object. The last object of a block may come alone if it has the block's sum. If the object
// before the block is lost, the block's first object should come too, because it describes the lost one.
func (f *findings) add(l link) {
	if l.lost() {
		f.lost = append(f.lost, LostError{Object: fragment.ChainKey(f.epoch, l.n), Epoch: f.epoch, N: l.n})
	}
	f.pending = append(f.pending, l)
	f.at = l.n + 1
	if l.n%fragment.SumEvery == 0 {
		f.settle()
	}
}

// settle processes the pending links.
func (f *findings) settle() {
	if len(f.pending) == 0 {
		return
	}
	if x := f.pending[len(f.pending)-1].sum(); x != nil {
		f.addSum(f.pending[0], x)
	} else {
		for _, l := range f.pending {
			f.addOne(l)
		}
	}
	f.pending = f.pending[:0]
}

func (f *findings) addOne(l link) {
	if l.lost() {
		f.run++
		f.last, f.tally.to = l.n, l.n+1
		return
	}
	d := l.directory
	f.resume(d.PrevEnds, !l.recovered())
	if f.unaccounted {
		for _, s := range d.Slices {
			f.account(stay{s.Log, s.Attachment}, s.First)
		}
		f.accountStates(d.States)
	}
	f.tally.add(l.n, d)
}

// addSum processes the sum of a block. first is the earliest link that was read of the block, which need not be its
// first object.
func (f *findings) addSum(first link, x *fragment.Index) {
	if first.n == f.tally.to && !first.lost() {
		f.resume(first.directory.PrevEnds, !first.recovered())
	} else {
		f.resume(nil, false)
	}
	if f.unaccounted {
		for _, l := range x.Logs {
			i := slices.IndexFunc(l.Rows, func(r fragment.Row) bool { return r.N >= f.tally.to })
			if i >= 0 {
				f.account(stay{l.Log, l.Attachment}, l.Rows[i].First)
			}
		}
		f.accountStates(x.States)
	}
	f.tally.addIndex(x)
}

// resume continues after a run of lost objects. Each fragment repeats where the slices of its predecessor ended, so the
// LSNs in a single lost fragment are known exactly. In a longer run, logs that were not in its last fragment are
// accounted for only by later objects.
func (f *findings) resume(prevEnds []fragment.End, known bool) {
	if f.run == 0 {
		return
	}
	if f.run > 1 || !known {
		f.unaccounted, f.accounted = true, make(map[fragment.LogID]bool)
	}
	f.run = 0
	for _, e := range prevEnds {
		f.account(stay{e.Log, e.Attachment}, e.LSN)
	}
}

// accountStates calls account for the logs that have a state and are not accounted for yet.
func (f *findings) accountStates(states []fragment.LogState) {
	for _, s := range states {
		if !f.accounted[s.Log] {
			f.account(stay{s.Log, s.Attachment}, s.End)
		}
	}
}

// account records that a log had reached LSN to before the current object was written. The LSNs between its known end
// and to are lost.
func (f *findings) account(k stay, to fragment.LSN) {
	if to == 0 {
		return
	}
	if f.accounted != nil {
		f.accounted[k.log] = true
	}
	from, ok := f.end(k)
	if ok && from < to {
		f.tally.addRow(k, fragment.Row{N: max(f.last, f.tally.from), First: from, Count: uint64(to - from), Lost: true})
	}
	if !ok || from < to {
		f.tally.addStates([]fragment.LogState{{Log: k.log, Attachment: k.attachment, End: to}})
	}
}

// end returns the end of a log's attachment, as far as it is known.
func (f *findings) end(k stay) (fragment.LSN, bool) {
	if s, ok := f.tally.states[k.log]; ok && s.Attachment == k.attachment {
		return s.End, true
	}
	if s, ok := f.stays[k.log]; ok && s.Attachment == k.attachment {
		return s.First, true
	}
	return 0, false
}

// carry takes over the unaccounted losses of an earlier part of the chain.
func (f *findings) carry(earlier *findings) {
	f.run = earlier.run
	f.last = earlier.last
	f.unaccounted = earlier.unaccounted
	f.accounted = earlier.accounted
}

// incomplete reports whether any object was lost.
func (f *findings) incomplete() bool { return len(f.lost) > 0 || f.unaccounted || f.run > 0 }

// index returns the index of the chain up to object at.
func (f *findings) index(at uint64) *fragment.Index {
	f.settle()
	f.tally.to = at
	x := f.tally.index()
	expire(x.States)
	for i := range x.Logs {
		slices.SortStableFunc(x.Logs[i].Rows, func(a, b fragment.Row) int { return cmp.Compare(a.First, b.First) })
	}
	addRecordTimes(x)
	return x
}

// skipUnaccounted runs at the end of the chain. Every attached log that is not accounted for since a loss skips
// lostUnknown LSNs. The lost objects may have held its entries, and no LSN may be used twice.
func (f *findings) skipUnaccounted() {
	f.settle()
	f.resume(nil, false)
	if !f.unaccounted {
		return
	}
	for _, s := range f.stays {
		if !f.accounted[s.Log] {
			k := stay{s.Log, s.Attachment}
			from, _ := f.end(k)
			f.account(k, max(from, s.First)+lostUnknown)
		}
	}
}
