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

	trialReads = 32
	// A node at which 30 % of the requests hang reaches hungFault in 19 checks of 20.
	hungFault = 6
	// hungQuick allows for the tail of a store's latency.
	hungQuick = 1
	// refusedQuick is generous, because a real read that fails at once is repeated at once. Only the failure of all is a fault.
	refusedQuick = trialReads / 4
)

// ErrDeclined is the result of a request that the store has throttled, or refused because of a quota. It proves nothing:
// any node would get that answer, and the store may have given it before it read the body.
var ErrDeclined = errors.New("the store declined the request")

// Traffic counts the bytes of a node's own work, without those of checks.
type Traffic struct {
	// Moved is what has crossed the link in either direction, including unfinished and failed requests.
	Moved int64
	// Stored is the size of the creates that have succeeded.
	Stored int64
}

// trials counts the outcomes of a check's requests.
type trials struct {
	mu      sync.Mutex
	stored  int           // writes
	failed  int           // writes
	slowest time.Duration // of the writes
	hung    int           // reads
	refused int           // reads that failed in time
}

func (t *trials) write(ctx context.Context, s Sensors) {
	began := time.Now()
	err := s.TryWrite(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slowest = max(t.slowest, time.Since(began))
	switch {
	case err == nil:
		t.stored++
	case !errors.Is(err, ErrDeclined):
		t.failed++
	}
}

func (t *trials) read(ctx context.Context, s Sensors) {
	err := s.TryRead(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, ErrDeclined):
	case ctx.Err() != nil:
		t.hung++
	default:
		t.refused++
	}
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
	busy := awaitLimit(ctx, s, l, limit)
	cancel()
	requests.Wait()

	// On a full link, the node's own creates may have done what the check's writes could not.
	working := busy && s.Traffic().Stored-before.Stored >= CheckBytes
	c := Check{Bucket: t.slowest, Quick: t.stored == trialWrites && t.hung <= hungQuick && t.refused <= refusedQuick}
	if t.failed == trialWrites && !working || t.hung >= hungFault || t.hung+t.refused == trialReads {
		c.Fault = Bucket
	}
	return c
}

// awaitLimit returns when ctx ends, or the check's time is over. That time is extended while the link is busy, because the
// requests then wait behind the node's own bytes. A link is busy if it carries at least the rate that a check needs.
// The result says that it was so until the end of the longest extension.
func awaitLimit(ctx context.Context, s Sensors, l Limits, limit time.Duration) (busy bool) {
	began := time.Now()
	before := s.Traffic().Moved
	for pause := limit; retry.Sleep(ctx, pause) == nil; pause = l.Bucket / slowerBy {
		elapsed := time.Since(began)
		needed := int64(CheckBytes * elapsed.Seconds() / l.Bucket.Seconds())
		if s.Traffic().Moved-before < needed {
			return false
		}
		if elapsed >= l.BucketLimitMax() {
			return true
		}
	}
	return false
}
