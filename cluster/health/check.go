package health

import (
	"cmp"
	"context"
	"time"
)

// Delays says how long a node's resources keep it waiting.
type Delays struct {
	// Paused is how long the process did not run within the last two Limits.Stall.
	Paused time.Duration
	// Bucket is the duration of a current or recent request. Large or throttled requests are slow
	// on a node that is well, so this only starts a check.
	Bucket time.Duration
	// BucketLoaded is the same for the requests that wait behind the node's own transfers, which Bucket leaves out.
	BucketLoaded time.Duration
	// BucketStalled is how long creates, or reads, have been waiting without one of them getting an answer.
	BucketStalled time.Duration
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
	// TryBucket stores [TrialBytes]. It makes one request, without retries, hedging or a wait for the node's limits,
	// and returns when ctx ends. It may return [ErrDeclined].
	TryBucket(ctx context.Context) error
	// Traffic makes no request, and does not block.
	Traffic() Traffic
	// TryRead is like TryBucket, and reads a byte.
	TryRead(ctx context.Context) error
	// PauseTraffic holds back the node's own requests until resume is called. It returns when none is in flight, or ctx ends.
	PauseTraffic(ctx context.Context) (resume func())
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
	// Bucket is how long its requests to the bucket took, without the reads that got no answer; 0 if it made none.
	Bucket time.Duration
}

// slowerBy is how many times slower than fast witnesses a sick node is.
const slowerBy = 4

// Run checks this node. If bucketLimit is positive, it also tries the bucket for that long, or for up to
// [Limits.BucketLimitMax] while the node's own transfers keep its link busy.
func Run(ctx context.Context, s Sensors, l Limits, bucketLimit time.Duration) Check {
	c := Check{Quick: true}
	if bucketLimit > 0 {
		c = checkBucket(ctx, s, l, bucketLimit)
	}
	if ctx.Err() != nil {
		c.Fault = 0 // the requests did not get their time
	}
	delays := s.Delays()
	c.Fault = cmp.Or(delays.stalled(l.Stall), c.Fault)
	c.Quick = c.Quick && delays.stalled(l.Stall/slowerBy) == 0
	return c
}

// Witnesses reports whether a check shows that the node's resources work, so that suspects can be compared with it.
// The store, the link or the machine may be slow, because a suspect's time grows with that of the witnesses.
func (l Limits) Witnesses(c Check) bool { return c.Quick && c.Bucket <= l.BucketLimitMax() }

// BucketLimitMax is the longest time that a check waits for the bucket, unless it is compared with slow witnesses.
func (l Limits) BucketLimitMax() time.Duration { return slowerBy * l.Bucket }

// BucketLimit returns the time that a suspect gets for its requests, given the checks of the
// witnesses. Without any, the store may be slow for all, and it gets as long as they did.
// The factor falls towards two for slow witnesses, because the suspect's logs stall meanwhile.
func (l Limits) BucketLimit(witnesses []Check) time.Duration {
	if len(witnesses) == 0 {
		return l.BucketLimitMax()
	}
	limit := l.Bucket
	for _, c := range witnesses {
		limit = max(limit, min(slowerBy*c.Bucket, 2*c.Bucket+l.Bucket))
	}
	return limit
}
