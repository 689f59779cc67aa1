package health

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// A check of the bucket makes a few writes of a fragment's size, which find a link that crawls or drops large packets,
// and many small reads, which find one that loses a share of the requests. A fault and a quick check lie far apart, so a
// store that fails at random for all nodes hardly ever singles one out.
const (
	// TrialBytes is the size of each write.
	TrialBytes = 128 << 10

	trialWrites = 3
	// CheckBytes is what a check uploads.
	CheckBytes = trialWrites * TrialBytes

	trialReads = 48
	// A node at which 30 % of the requests hang reaches hungFault in 99 checks of 100. Each miss delays its verdict
	// by up to two rounds and a pause.
	hungFault = 8
	// hungQuick allows for the tail of a store's latency.
	hungQuick = 2
	// refusedQuick is generous, because a real read that fails at once is repeated at once. Only the failure of all is a fault.
	refusedQuick = trialReads / 4
)

// ErrDeclined is the result of a request that the store has throttled, or refused because of a quota. It proves nothing:
// any node would get that answer, and the store may have given it before it read the body.
var ErrDeclined = errors.New("the store declined the request")

// ErrLargeUploads is the result of a write at a node that can store [TrialBytes], but not its larger objects.
// It fails the check, however much else the node stores.
var ErrLargeUploads = errors.New("large uploads fail")

// Traffic counts the bytes of a node's own work, without those of checks.
type Traffic struct {
	// Moved is what has crossed the link in either direction, including unfinished and failed requests.
	Moved int64
	// JustSent is the part of Moved that was sent in the last second. It may still be in the link's queue.
	JustSent int64
	// Stored is the size of the creates that have succeeded.
	Stored int64
}

// trials counts the outcomes of a check's requests.
type trials struct {
	mu           sync.Mutex
	stored       int  // writes
	failed       int  // writes
	largeFail    bool // a write has returned ErrLargeUploads
	slowestWrite time.Duration
	ended        int           // reads, in time
	refused      int           // reads that failed in time
	slowestRead  time.Duration // of those that ended in time
}

// quick reports whether the requests so far show that the store works for this node.
func (t *trials) quick() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stored == trialWrites && trialReads-t.ended <= hungQuick && t.refused <= refusedQuick
}

// lost reports whether the link's queue cannot explain why reads are so much overdue. All reads began together, so
// once most have ended, they show how long that queue is.
func (t *trials) lost(overdue time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	waiting := trialReads - t.ended
	return waiting >= hungFault && waiting <= t.ended && overdue >= slowerBy*t.slowestRead
}

func (t *trials) write(ctx context.Context, s Sensors) {
	began := time.Now()
	err := s.TryBucket(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slowestWrite = max(t.slowestWrite, time.Since(began))
	switch {
	case err == nil:
		t.stored++
	case errors.Is(err, ErrLargeUploads):
		t.largeFail = true
	case !errors.Is(err, ErrDeclined):
		t.failed++
	}
}

func (t *trials) read(ctx context.Context, s Sensors) {
	began := time.Now()
	err := s.TryRead(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, ErrDeclined):
	case ctx.Err() != nil:
		return
	default:
		t.refused++
	}
	t.ended++
	t.slowestRead = max(t.slowestRead, time.Since(began))
}

// checkBucket makes a check's requests in parallel.
func checkBucket(ctx context.Context, s Sensors, l Limits, limit time.Duration) Check {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	before := s.Traffic()
	var t trials
	var requests sync.WaitGroup
	for range trialReads {
		requests.Go(func() { t.read(ctx, s) })
	}
	for range trialWrites {
		requests.Go(func() { t.write(ctx, s) })
	}
	go func() {
		requests.Wait()
		cancel()
	}()
	t.await(ctx, s, l, limit)
	cancel()
	requests.Wait()

	// On a full link, the node's own creates may have done what the check's writes could not.
	working := s.Traffic().Stored-before.Stored >= CheckBytes
	hung := trialReads - t.ended
	c := Check{Bucket: max(t.slowestWrite, t.slowestRead), Quick: t.quick()}
	writesFail := t.largeFail || t.failed == trialWrites && !working
	if writesFail || hung >= hungFault || hung+t.refused == trialReads {
		c.Fault = Bucket
	}
	return c
}

// await returns when ctx ends, or the check's time is over. That time is extended while the link is busy, because the
// requests may then wait behind the node's own bytes. A link is busy if it carries at least the rate that a check needs.
// A check that is quick waits for its last reads only for Limits.Bucket.
func (t *trials) await(ctx context.Context, s Sensors, l Limits, limit time.Duration) {
	began := time.Now()
	before := s.Traffic()
	ahead := min(before.JustSent, 2*CheckBytes) // bounded, so that a link which hangs after a burst is still found soon
	step := l.Bucket / slowerBy
	for pause := min(limit, l.Bucket); retry.Sleep(ctx, pause) == nil && !t.quick(); {
		elapsed := time.Since(began)
		if elapsed < limit {
			pause = min(step, limit-elapsed)
			continue
		}
		needed := int64(CheckBytes * elapsed.Seconds() / l.Bucket.Seconds())
		busy := max(s.Traffic().Moved-before.Moved, ahead) >= needed
		if !busy || t.lost(elapsed-limit) || elapsed >= l.BucketLimitMax() {
			return
		}
		pause = step
	}
}
