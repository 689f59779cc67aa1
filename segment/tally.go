package segment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// tally accumulates the locations of slices and the changes of logs' states over the objects [from, to). Sums, the open
// segment and seals are built from it. It is not safe for concurrent use.
type tally struct {
	from, to uint64
	rows     map[stay][]fragment.Row
	states   map[fragment.LogID]fragment.LogState
	recent   recentRows
	slices   int
	bytes    int64
}

// stay identifies one attachment of a log to a chain.
type stay struct {
	log        fragment.LogID
	attachment fragment.Attachment
}

func newTally(from uint64) *tally {
	return &tally{
		from: from, to: from,
		rows:   make(map[stay][]fragment.Row),
		states: make(map[fragment.LogID]fragment.LogState),
	}
}

// add processes object n, which must come next.
func (t *tally) add(n uint64, d *fragment.Directory) {
	for _, s := range d.Slices {
		t.addRow(stay{s.Log, s.Attachment}, s.Row(fragment.ObjectID{N: n}))
	}
	t.addStates(d.States)
	t.to = n + 1
}

func (t *tally) addRow(k stay, r fragment.Row) {
	t.rows[k] = append(t.rows[k], r)
	t.recent.add(k, r.N, len(t.rows))
	t.slices++
	t.bytes += int64(r.Length)
}

func (t *tally) addStates(states []fragment.LogState) {
	for _, s := range states {
		if have, ok := t.states[s.Log]; ok {
			s = have.Merge(s)
		}
		t.states[s.Log] = s
	}
}

// addIndex adds the part of a sum that lies at t.to or later.
func (t *tally) addIndex(x *fragment.Index) {
	t.addRows(x, t.to)
	t.addStates(x.States)
	t.to = max(t.to, x.To)
}

// addRows adds the rows of an index that lie in object from or later.
func (t *tally) addRows(x *fragment.Index, from uint64) {
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			if r.N >= from {
				t.addRow(stay{l.Log, l.Attachment}, r)
			}
		}
	}
}

// fits returns an error if a part of an index cannot come next. Rows must be in the order of their objects and LSNs.
func (t *tally) fits(x *fragment.Index) error {
	if x.From < t.from || x.From > t.to || x.To < t.to {
		return fmt.Errorf("objects [%d, %d) do not follow [%d, %d)", x.From, x.To, t.from, t.to)
	}
	for _, l := range x.Logs {
		if len(l.Rows) > 0 {
			if err := t.follows(stay{l.Log, l.Attachment}, l.Rows[0].N, l.Rows[0].First); err != nil {
				return err
			}
		}
	}
	return nil
}

// follows returns an error if an attachment cannot continue in object n at the LSN first.
func (t *tally) follows(k stay, n uint64, first fragment.LSN) error {
	have := t.rows[k]
	if len(have) == 0 {
		return nil
	}
	if last := have[len(have)-1]; n <= last.N || first < last.End() {
		return fmt.Errorf("object %d from LSN %d of log %d does not follow object %d up to LSN %d", n, first, k.log, last.N, last.End())
	}
	return nil
}

// dropBefore forgets the rows of objects before n. It leaves the states.
func (t *tally) dropBefore(n uint64) {
	for k, rows := range t.rows {
		i, _ := slices.BinarySearchFunc(rows, n, func(r fragment.Row, n uint64) int { return cmp.Compare(r.N, n) })
		for _, r := range rows[:i] {
			t.slices--
			t.bytes -= int64(r.Length)
		}
		switch {
		case i == len(rows):
			delete(t.rows, k)
		case i > 0:
			t.rows[k] = slices.Clone(rows[i:]) // copy, so that the dropped rows can be freed
		}
	}
	t.from = n
}

// clone returns a snapshot that later additions do not change.
func (t *tally) clone() *tally {
	c := *t
	c.rows, c.states = maps.Clone(t.rows), maps.Clone(t.states)
	c.recent = recentRows{from: t.to}
	return &c
}

// encodedMax estimates the maximum encoded size of the index, in bytes.
func (t *tally) encodedMax() int {
	n := 32*t.slices + 16*len(t.rows)
	for _, s := range t.states {
		n += 48 + deletedBytesMax*len(s.Deleted) + s.Stream.EncodedMax() + s.Kafka.EncodedMax() + s.Txns.EncodedMax() + s.RecordTimes.EncodedMax()
		for _, p := range s.Producers {
			n += 48 + len(p.Name) + 24*len(p.Batches)
		}
	}
	return n
}

// index returns the tally as an index, sorted as the format requires. The index shares rows and states with it.
func (t *tally) index() *fragment.Index {
	x := &fragment.Index{From: t.from, To: t.to}
	for k, rows := range t.rows {
		x.Logs = append(x.Logs, fragment.IndexLog{Log: k.log, Attachment: k.attachment, Rows: rows})
	}
	slices.SortFunc(x.Logs, func(a, b fragment.IndexLog) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Attachment, b.Attachment))
	})
	x.States = slices.Grow(x.States, len(t.states))
	for _, id := range slices.Sorted(maps.Keys(t.states)) {
		x.States = append(x.States, t.states[id])
	}
	return x
}
