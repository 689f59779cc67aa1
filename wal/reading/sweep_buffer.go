package reading

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// The slices of one request stay in its buffer if their readers only borrow them: see want.lendable. The buffer is
// in memory until its last slice is used, so its other bytes count too. They take only memory that no slice needs. Once
// that runs out, the sweep copies the remaining slices out of the buffer. So a slow reader makes no request wait.
//
// A buffer is never written to or used again. The garbage collector frees it.

// buffer is the memory that several loads share.
type buffer struct {
	loads []*load // may include released ones
	bytes int64
	spent int64 // its part of sweep.spent
}

// addBuffer begins to count the buffer of a request that has ended, if its loads share one.
func (sw *sweep) addBuffer(loads []*load) {
	b := &buffer{loads: loads}
	var used int64
	for _, l := range loads {
		if l.SharedBytes > 0 {
			l.buffer = b
			b.bytes = l.SharedBytes
			used += l.bytes
		}
	}
	if used > 0 {
		b.spent = b.bytes - used
		sw.spent += b.spent
		sw.buffers = append(sw.buffers, b)
	}
}

// leaveBuffer notes that a load needs its part of a buffer no longer.
func (sw *sweep) leaveBuffer(l *load) {
	b := l.buffer
	if b == nil {
		return
	}
	l.buffer = nil
	b.spent += l.bytes
	sw.spent += l.bytes
	if b.spent == b.bytes {
		sw.spent -= b.bytes
		sw.buffers = slices.DeleteFunc(sw.buffers, func(x *buffer) bool { return x == b })
	}
}

// reclaim gives up buffers until their spent bytes fit beside the slices. It begins with those that free the most.
func (sw *sweep) reclaim() {
	for sw.spent > max(sw.free(), 0) {
		b := slices.MaxFunc(sw.buffers, func(x, y *buffer) int { return cmp.Compare(x.spent, y.spent) })
		for _, l := range b.loads {
			if l.buffer != nil {
				l.Slice.Batches = copyBatches(l.Slice.Batches, l.Stay.Log)
				l.SharedBytes = 0
				sw.leaveBuffer(l)
			}
		}
	}
}

// copyBatches leaves its argument as it is, because a reader or the cache may be using it.
func copyBatches(batches []fragment.Batch, log fragment.LogID) []fragment.Batch {
	copies := make([]fragment.Batch, len(batches))
	for i, b := range batches {
		copies[i] = b.CopyFor(log, log)
	}
	return copies
}
