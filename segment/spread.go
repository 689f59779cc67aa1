package segment

import (
	"time"
)

// A fragment of at least FragmentBytesEfficient, whose slices average at least SliceBytesEfficient, costs a reader more
// for its bytes than for its requests. Compaction leaves such a fragment in place, and a burst is never spread over
// smaller ones. One full batch is enough.
const (
	FragmentBytesEfficient = 768 << 10
	SliceBytesEfficient    = 256 << 10
)

const (
	// spreadMax bounds the uploads over which a burst is spread. A wider window serves larger loads, and does not add
	// creates to a smaller one.
	spreadMax = 12
	// burstFragmentsMax is the size of the largest burst that is spread, in full fragments. A larger one keeps several
	// uploads busy anyway, so spreading it would add many creates and little speed.
	burstFragmentsMax = 3
	// burstPause is the gap between two batches that ends a burst.
	burstPause = 25 * time.Millisecond
	// burstMemory is how long the most bytes that were unacknowledged at once still predict the next burst.
	burstMemory = time.Second
)

// burstEstimate predicts the size of the burst that is arriving. A steady stream is one burst without an end, so its
// fragments are not made smaller. The zero value is ready to use. Guarded by Writer.mu.
type burstEstimate struct {
	last    time.Time // when the last batch arrived
	arrived int       // bytes since the last pause
	unacked int       // bytes that have arrived and are not acknowledged
	peak    int       // the most bytes that were unacknowledged or announced, within about burstMemory
	peakAt  time.Time
	highest int // the most such bytes since the last pause of burstMemory
}

// came records the arrival of n bytes, after which their client has announced so many more.
func (b *burstEstimate) came(now time.Time, n, announced int) {
	if now.Sub(b.last) >= burstPause {
		b.arrived = 0
	}
	// A large burst begins like a small one, and would fill the window with small fragments. So it counts as being as
	// large as the one before.
	if now.Sub(b.last) > burstMemory {
		b.peak = b.highest
		b.peakAt = now
		b.highest = 0
	}
	b.last = now
	b.arrived += n
	b.unacked += n
	waiting := b.unacked + announced
	b.highest = max(b.highest, waiting)
	if waiting >= b.peak || now.Sub(b.peakAt) > burstMemory {
		b.peak = waiting
		b.peakAt = now
	}
}

// acked records the acknowledgement of n bytes.
func (b *burstEstimate) acked(n int) { b.unacked -= n }

// bytes returns the estimate. An appender at its limit sends only as much as was just acknowledged, so its burst is the
// whole limit, which the peak shows.
func (b *burstEstimate) bytes() int { return max(b.arrived, b.peak) }

// fillsShareLocked reports whether the open fragment holds its share of a burst. One connection to a cloud's store needs
// longer for a full fragment than for its round trip, so a burst is acknowledged sooner if several upload it.
func (w *Writer) fillsShareLocked() bool {
	f := w.open
	burst := w.burst.bytes()
	if burst > burstFragmentsMax*w.opts.FragmentBytes {
		return false
	}
	share := burst / int(min(w.chain.Window, spreadMax))
	nearShare := f.size()+f.latest/2 >= share // another batch would take it further from that
	if !nearShare || f.size() < max(FragmentBytesEfficient, len(f.logs)*SliceBytesEfficient) {
		return false
	}
	uploadFree := f.n <= w.durable+w.chain.Window
	paced := w.opts.FlushInterval > 0 || w.opts.Budget.Every() > 0
	awaited := w.journal == nil
	return uploadFree && awaited && !paced && w.uploads.SuitsParallel()
}
