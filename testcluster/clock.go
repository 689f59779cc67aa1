package testcluster

import (
	"sync/atomic"
	"time"
)

// Clock is the wall clock that a node judges leases by, in all its lives. Safe for
// concurrent use.
type Clock struct {
	ahead atomic.Int64 // of the other clocks, in ns
	reads atomic.Int64
}

// Step makes the clock jump, so that it is ahead of all others by so much, or
// behind them.
func (c *Clock) Step(ahead time.Duration) {
	c.ahead.Store(int64(ahead))
	c.reads.Store(0)
}

// Reads is how often the node has read the clock since its last step.
func (c *Clock) Reads() int { return int(c.reads.Load()) }

func (c *Clock) now() time.Time {
	c.reads.Add(1)
	return time.Now().Add(time.Duration(c.ahead.Load()))
}
