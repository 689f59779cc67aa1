package health

import (
	"context"
	"sync"
	"time"
)

// excusedMax is for how many Limits.Bucket a busy link may excuse slow checks before that is put to the test. A full
// link's queue is short again by then, because the node has measured the link.
const excusedMax = 10

// Checker makes the checks of one node. A check alone cannot tell a full link from a slow route, if the node's own
// transfers keep the link busy. So if slow checks go on, the node pauses its transfers for one. If that is slow too,
// load is no excuse until a check is fast again. The zero value is ready. Safe for concurrent use.
type Checker struct {
	mu      sync.Mutex
	excused time.Time // since when only load has let the node pass; zero if it was fast since
	refuted bool      // the node was slow without load
	last    time.Time // the end of the last check
}

// Run is the package's Run, in the light of the earlier checks.
func (k *Checker) Run(ctx context.Context, s Sensors, l Limits, bucketLimit time.Duration) Check {
	extraTime := l.BucketLimitMax() - bucketLimit
	if bucketLimit <= 0 || extraTime <= 0 {
		return Run(ctx, s, l, bucketLimit)
	}
	pauses, refuted := k.plan(l)
	if pauses {
		draining, cancel := context.WithTimeout(ctx, extraTime)
		resume := s.PauseTraffic(draining)
		cancel()
		defer resume()
	}
	if refuted {
		s = withoutExcuse{s}
	}
	c := Run(ctx, s, l, bucketLimit)
	if ctx.Err() == nil || pauses {
		k.record(c, l, bucketLimit, pauses)
	}
	return c
}

func (k *Checker) plan(l Limits) (pauses, refuted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.last) > 2*pauseMax { // the checks are not in a row
		k.excused = time.Time{}
		k.refuted = false
	}
	return !k.excused.IsZero() && time.Since(k.excused) >= excusedMax*l.Bucket, k.refuted
}

// record takes a check for fast by Limits.Bucket, because one slow witness can raise bucketLimit above a slow route's time.
func (k *Checker) record(c Check, l Limits, bucketLimit time.Duration, paused bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = time.Now()
	passed := c.Fault != Bucket
	fast := passed && c.Bucket <= l.Bucket
	switch {
	case fast || paused:
		k.excused = time.Time{}
		k.refuted = !fast
	case passed && c.Bucket > bucketLimit && k.excused.IsZero():
		k.excused = k.last
	}
}

// withoutExcuse makes a busy link look idle.
type withoutExcuse struct{ Sensors }

func (s withoutExcuse) Traffic() Traffic { return Traffic{Stored: s.Sensors.Traffic().Stored} }
