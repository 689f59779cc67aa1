package compaction

import (
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Limits of one run. A single cut may exceed them.
const (
	// runRowsMax bounds the memory of a job, and keeps a compacted index near 2 MiB.
	runRowsMax = 1 << 16
	// runBytesMax ends a run of new cuts.
	runBytesMax = 1 << 30
	// smallRunRows is up to how many rows a compacted run is rewritten for any cut that follows it.
	smallRunRows = 512
)

// indexSize is the number of an index's live rows, and of its logs' states.
type indexSize struct{ rows, states int }

// joins reports whether compacted cuts are joined with the cut that follows them. A large index waits for one of
// half its size, so that a few new rows do not rewrite many old ones. The states count too: with many logs they
// are most of a new index, and a reader would decode them for each cut.
func joins(x, following indexSize) bool {
	alike := 2*(following.rows+following.states) >= x.rows+x.states
	return x.rows+following.rows <= runRowsMax && (x.rows <= smallRunRows || alike)
}

// sizeOf returns what an index adds to a run.
func sizeOf(x cutIndex, needs []need) indexSize {
	rows := 0
	for i, l := range x.Logs {
		if x.Compacted {
			l.Rows = needs[i].liveRows(l.Rows)
		}
		rows += len(l.Rows)
	}
	return indexSize{rows: rows, states: len(x.States)}
}

// run is the input of one job: adjacent cuts of a chain, without the rows that are dead.
type run struct {
	cluster   fragment.ClusterID
	chain     *fsm.Chain
	from, to  uint64
	cuts      int
	compacted bool   // the cuts are; otherwise none is
	full      bool   // no later cut will join it
	waits     bool   // time alone may make work of it
	firstKey  string // of its first cut's index
	// merged has the sorted runs that the job merges.
	merged map[fragment.Job]bool

	stays   map[stayKey]*stay
	objects map[fragment.ObjectID]*object
	dropped map[stayKey][]fragment.Span // see fragment.Dropped
	states  []fragment.LogState         // at to
	// stateParts have the producers at to, if states lack them.
	stateParts []indexstore.Part

	rows        int
	bytes, live uint64          // of all objects
	oldest      fragment.Micros // append time of the first entry, live or dead
}

type stayKey struct {
	log        fragment.LogID
	attachment fragment.Attachment
}

// stay holds the live rows of a log under one attachment, in order.
type stay struct {
	stayKey
	need need // never empty
	rows []fragment.Row
	// large says that the job copies enough of it for a slice that is never merged.
	large bool
}

// object is a fragment or a pack of a run.
type object struct {
	id       fragment.ObjectID
	bytes    uint64 // of all its slices
	slices   uint64 // that have a live entry
	rowBytes uint64 // of those slices
	live     uint64 // rowBytes without the estimated share of trimmed entries
	lasting  bool   // retention will not trim all of it soon
	outlives bool   // not all of it has a brief retention
	dates    bool   // retention needs the time in its head, which a pack does not have

	oldest fragment.Micros // append time of its first live slice

	parts  []part // its live rows, once it is chosen to be copied
	copied bool   // they are in the scratch space
	merged bool   // its live rows are read as they are written: see mergeReader

	steps fragment.PackSteps // if it is a pack that is copied or merged
}

func newRun(cluster fragment.ClusterID, chain *fsm.Chain, first fragment.Cut) *run {
	return &run{
		cluster: cluster, chain: chain, from: first.From, to: first.From, compacted: first.Compacted(), oldest: math.MaxInt64,
		firstKey: first.Index.Key,
		stays:    make(map[stayKey]*stay), objects: make(map[fragment.ObjectID]*object),
		dropped: make(map[stayKey][]fragment.Span),
	}
}

// add takes in the next cut, whose index is x. It reports false, and marks the run as full,
// if the cut does not fit.
func (r *run) add(cut fragment.Cut, x cutIndex, needs []need) bool {
	size := sizeOf(x, needs)
	fits := r.rows+size.rows <= runRowsMax && r.bytes < runBytesMax
	if r.compacted {
		fits = joins(r.size(), size)
	}
	if r.cuts > 0 && !fits {
		r.full = true
		return false
	}
	r.take(cut, x, needs)
	return true
}

func (r *run) size() indexSize { return indexSize{rows: r.rows, states: len(r.states)} }

// take is add without a limit.
func (r *run) take(cut fragment.Cut, x cutIndex, needs []need) {
	r.cuts++
	r.rows += sizeOf(x, needs).rows
	r.to = cut.To
	r.states = x.States
	r.stateParts = x.root.StateParts()
	r.takeOrigins(x.Index, needs)
	for _, o := range x.Objects {
		r.object(o.ID).bytes = uint64(o.Bytes)
		r.bytes += uint64(o.Bytes)
	}
	now := fragment.Micros(time.Now().UnixMicro())
	for i, l := range x.Logs {
		for _, row := range l.Rows {
			if !x.Compacted && !row.Lost {
				r.object(row.Object()).bytes += uint64(row.Length)
				r.bytes += uint64(row.Length)
				r.oldest = min(r.oldest, row.TimeMin)
			}
		}
		if live := needs[i].liveRows(l.Rows); len(live) > 0 {
			r.addLive(r.stay(stayKey{l.Log, l.Attachment}, needs[i]), live, now)
		}
	}
}

func (r *run) addLive(s *stay, rows []fragment.Row, now fragment.Micros) {
	if s.rows == nil {
		s.rows = rows // not copied: a single cut can have a quarter of a million
	} else {
		s.rows = append(s.rows, rows...)
	}
	brief := s.need.brief()
	for i, row := range rows {
		if row.Lost {
			continue
		}
		live := s.need.liveBytes(row)
		o := r.object(row.Object())
		o.slices, o.rowBytes, o.live = o.slices+1, o.rowBytes+uint64(row.Length), o.live+live
		o.lasting = o.lasting || s.need.lasting(row, now)
		o.outlives = o.outlives || !brief
		o.oldest = min(o.oldest, row.TimeMin)
		o.dates = o.dates || s.need.dates(row, now, r.compacted || i == len(rows)-1)
		r.live += live
	}
}

// looseFragments returns how many fragments readers will have to visit for some time, unless the run is compacted.
func (r *run) looseFragments() (n int) {
	for _, o := range r.objects {
		if o.outlives {
			n++
		}
	}
	return n
}

func (r *run) object(id fragment.ObjectID) *object {
	o := r.objects[id]
	if o == nil {
		o = &object{id: id, oldest: math.MaxInt64}
		r.objects[id] = o
	}
	return o
}

// stay returns the stay of a key. It keeps the need that the stay was first seen with:
// that includes the need of any later view, so no live entry is dropped.
func (r *run) stay(k stayKey, n need) *stay {
	s := r.stays[k]
	if s == nil {
		s = &stay{stayKey: k, need: n}
		r.stays[k] = s
	}
	return s
}
