package segment

import (
	"github.com/wpd-io/wpd/fragment"
)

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
