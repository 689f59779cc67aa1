package blobstore

import (
	"slices"
	"sync"
	"time"
)

const (
	// hedgePercentDefault is three times the share of slow requests, so that the budget is rarely empty.
	hedgePercentDefault = 15

	// hedgeWindow is how many recent requests are measured. hedgeKnown is how many are needed before a request can
	// count as slow. A start makes few reads before it seals with a hundred at once, and waits for the slowest of those.
	hedgeWindow, hedgeKnown = 128, 8
	// hedgeQuantile is the quantile of recent latencies above which a request is slow. A smaller hedging share raises
	// it.
	hedgeQuantile = 0.95
	// localLatency is the median below which the store is in this process or on this machine. A slow request then
	// means a busy processor, which a second request does not help. So by default only stuck requests are hedged.
	localLatency = time.Millisecond
	// stuckMin is the least time after which a request counts as stuck.
	stuckMin = time.Second
	// stuckMedians is how many times the median latency a slow request and its hedge get before they count as stuck.
	stuckMedians = 3

	// hedgeSaved is the most hedges that the budget can accumulate. The last hedgeReserve of them are only for stuck
	// requests, and a new budget starts with those.
	hedgeSaved, hedgeReserve = 18, 4
)

// hedges has a policy for each kind and size of request. A nil *hedges means no hedging.
type hedges struct {
	creates, reads [3]hedgePolicy // by sizeClass
}

// newHedges returns the policies for [Options.HedgePercent].
func newHedges(percent int) *hedges {
	if percent < 0 {
		return nil
	}
	var medianMin time.Duration
	if percent == 0 {
		percent = hedgePercentDefault
		medianMin = localLatency
	}
	share := float64(percent) / 100
	h := new(hedges)
	for i := range h.creates {
		h.creates[i] = hedgePolicy{share: share, medianMin: medianMin, saved: hedgeReserve}
		h.reads[i] = hedgePolicy{share: share, medianMin: medianMin, saved: hedgeReserve}
	}
	return h
}

// of returns the policy for a create of so many bytes, or for a read of at most so many.
func (h *hedges) of(o op, bytes int64) *hedgePolicy {
	switch {
	case h == nil:
		return nil
	case o == opRead:
		return &h.reads[sizeClass(bytes)]
	}
	return &h.creates[sizeClass(bytes)]
}

// sizeClass returns the size class of a request. The round trip dominates the latency of small ones, and the transfer
// that of large ones.
func sizeClass(bytes int64) int {
	switch {
	case bytes < 256<<10:
		return 0
	case bytes < 2<<20:
		return 1
	}
	return 2
}

// hedgePolicy decides when a request is sent again, from the latencies of similar requests and from a token bucket.
// It is safe for concurrent use.
type hedgePolicy struct {
	share     float64       // the tokens that each request earns
	medianMin time.Duration // below it, no request counts as slow

	mu       sync.Mutex
	saved    float64                    // hedges that may be sent; at most hedgeSaved
	took     [hedgeWindow]time.Duration // a ring
	recorded int                        // in all
	slow     time.Duration              // 0: not known yet, or the store is local
	median   time.Duration
}

// begin counts a request, and returns after which times it is slow and stuck. slow is 0 if it never counts as slow.
func (p *hedgePolicy) begin() (slow, stuck time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved = min(p.saved+p.share, hedgeSaved)
	return p.slow, max(p.slow+stuckMedians*p.median, stuckMin)
}

// spend takes one hedge from the budget, if that leaves at least keep.
func (p *hedgePolicy) spend(keep float64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.saved < keep+1 {
		return false
	}
	p.saved--
	return true
}

// refund gives a hedge back to the budget.
func (p *hedgePolicy) refund() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved = min(p.saved+1, hedgeSaved)
}

// record adds the latency of an attempt that succeeded.
func (p *hedgePolicy) record(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.took[p.recorded%hedgeWindow] = took
	p.recorded++
	if p.recorded < hedgeKnown {
		// On a slow link or store, each of the first requests would otherwise count as stuck, and be sent twice.
		p.median = slices.Min(p.took[:p.recorded])
		return
	}
	if p.recorded%4 != 0 {
		return
	}
	ring := p.took
	known := ring[:min(p.recorded, hedgeWindow)]
	slices.Sort(known)
	p.median = known[len(known)/2]
	high := known[int(float64(len(known))*max(hedgeQuantile, 1-p.share))]
	// On a store with an even latency, a request just above the quantile is about to end.
	p.slow = max(high, p.median*3/2)
	if p.median < p.medianMin {
		p.slow = 0
	}
}
