package segment

import (
	"github.com/wpd-io/wpd/fragment"
)

// While indexes may not be split, the states of all logs of a chain and the rows of a cut must fit into
// one object. The writer's owner bounds the states when it admits producers, and the writer cuts before
// the rows fill the rest.
const (
	// rowBytesUsual is more than a row takes on average.
	rowBytesUsual = 32
	// cutSlicesMin keeps states that have outgrown their bound from causing a cut for every fragment.
	cutSlicesMin = 1 << 14
)

// stateSize follows the bytes that the states will take in the next index.
type stateSize struct {
	measured int // at the last cut
	cutting  int // added to what is being cut
	fresh    int // added since
}

func (s stateSize) total() int { return s.measured + s.cutting + s.fresh }

// fills reports whether so many rows leave an index no space to spare.
func (s stateSize) fills(rows int) bool {
	return rows >= cutSlicesMin && s.total()+rows*rowBytesUsual >= fragment.ObjectBytesMax
}

// UnsplitStateBytes returns about how many bytes the logs' states will take in the chain's next index.
// It is 0 if that index may be split, because their size then has no limit.
func (w *Writer) UnsplitStateBytes() int {
	if w.opts.SplitIndexes() {
		return 0
	}
	w.segment.mu.RLock()
	defer w.segment.mu.RUnlock()
	return w.segment.stateSize.total()
}

// AddStateBytes counts a new producer towards UnsplitStateBytes, until the next cut has measured it.
func (w *Writer) AddStateBytes(n int) {
	if w.opts.SplitIndexes() {
		return
	}
	w.segment.mu.Lock()
	defer w.segment.mu.Unlock()
	w.segment.stateSize.fresh += n
}

// encodedStates returns how many bytes states take in an index.
func encodedStates(states ...fragment.LogState) int {
	return encodeIndex(Chain{}, &fragment.Index{States: states}).Size - fragment.HeadLen - fragment.FootLen
}

// StateBytes returns how many bytes the states of some logs take in the index of the last
// cut. Every later index has the state of every log that the chain ever held.
func (w *Writer) StateBytes(of func(fragment.LogID) bool) int {
	w.segment.mu.RLock()
	states := w.segment.base // a cut replaces the slice and does not change it
	w.segment.mu.RUnlock()
	size := fragment.HeadLen + fragment.FootLen
	for _, s := range states {
		if of(s.Log) {
			size += encodedStates(s)
		}
	}
	return size
}

// LastIndexLogs returns how many logs the last cut's index has a state of.
func (w *Writer) LastIndexLogs() int {
	w.segment.mu.RLock()
	defer w.segment.mu.RUnlock()
	return len(w.segment.base)
}

// LastIndexBytes returns the size of the last cut's index with one copy of each part; 0 before the first cut.
func (w *Writer) LastIndexBytes() int {
	w.segment.mu.RLock()
	defer w.segment.mu.RUnlock()
	return w.segment.lastBytes
}
