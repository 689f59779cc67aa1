package health

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Delays says how long a node's resources keep it waiting.
type Delays struct {
	// Paused is how long the process did not run within the last two Limits.Stall.
	Paused time.Duration
	// Bucket is the duration of a current or recent request. Large or throttled requests are slow
	// on a node that is well, so this only starts a check.
	Bucket time.Duration
	// These are the ages of the oldest unfinished operation on each disk.
	DataDisk, JournalDisk, CacheDisk time.Duration
}

// stalled returns the first resource other than the bucket whose delay reaches limit, or 0.
// Paused comes first, because a pause also ages the operations on the disks.
func (d Delays) stalled(limit time.Duration) Cause {
	switch {
	case d.Paused >= limit:
		return Paused
	case d.DataDisk >= limit:
		return DataDisk
	case d.JournalDisk >= limit:
		return JournalDisk
	case d.CacheDisk >= limit:
		return CacheDisk
	}
	return 0
}

// Sensors measures the resources that package cluster does not own.
type Sensors interface {
	// Delays returns the delays of the bucket, the journal disk and the cache disk. It makes no
	// request, and does not block.
	Delays() Delays
	// TryBucket makes one small write request, without retries, hedging or the wait for the node's
	// limit of requests. It returns nil if the store handled or throttled it.
	TryBucket(ctx context.Context) error
}

// Suspicion returns the cause for which the node should be checked, or 0.
func (d Delays) Suspicion(l Limits) Cause {
	if cause := d.stalled(l.Stall); cause != 0 {
		return cause
	}
	if d.Bucket >= l.Bucket {
		return Bucket
	}
	return 0
}

// Check is the result of a node's check of itself.
type Check struct {
	Fault Cause // 0 if it passed
	// Quick says that the node is so far from a fault that others can be compared with it.
	Quick bool
	// Bucket is the duration of its slowest request to the bucket; 0 if it made none.
	Bucket time.Duration
}

const (
	// bucketTries is how many requests a check makes. A node is slow if all of them fail, and is
	// compared with voters at which all succeed. So a store that fails at random for all nodes
	// hardly ever singles one out.
	bucketTries = 3
	// slowerBy is how many times slower than the voters a sick node is.
	slowerBy = 4
)

// Run checks this node. If bucketLimit is positive, it also tries the bucket for that long.
func Run(ctx context.Context, s Sensors, l Limits, bucketLimit time.Duration) (c Check) {
	failures := 0
	if bucketLimit > 0 {
		began := time.Now()
		failures = tryBucket(ctx, s, bucketLimit)
		c.Bucket = time.Since(began)
	}
	delays := s.Delays()
	c.Fault = delays.stalled(l.Stall)
	if c.Fault == 0 && failures == bucketTries {
		c.Fault = Bucket
	}
	c.Quick = failures == 0 && delays.stalled(l.Stall/slowerBy) == 0
	return c
}

// tryBucket makes a check's requests in parallel.
func tryBucket(ctx context.Context, s Sensors, limit time.Duration) (failures int) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var failed atomic.Int32
	var wg sync.WaitGroup
	for range bucketTries {
		wg.Go(func() {
			if s.TryBucket(ctx) != nil {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	return int(failed.Load())
}

// BucketLimit returns the time that a suspect gets for its requests, given the checks of quick
// voters. Without any, the store may be slow for all, and it gets the longest.
func (l Limits) BucketLimit(voters []Check) time.Duration {
	if len(voters) == 0 {
		return slowerBy * l.Bucket
	}
	limit := l.Bucket
	for _, c := range voters {
		limit = max(limit, slowerBy*min(c.Bucket, l.Bucket))
	}
	return limit
}
