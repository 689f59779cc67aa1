package chaos

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

// due is something that is to be done at its time.
type due struct {
	at time.Time
	do func()
}

// in has something done after a while.
func (c *chaos) in(d time.Duration, do func()) {
	c.dues = append(c.dues, due{time.Now().Add(d), do})
	slices.SortStableFunc(c.dues, func(a, b due) int { return a.at.Compare(b.at) })
}

// note logs an event with its time and the machine's load. A node that gets too little of the cores loses its lease
// without any fault, so a failure cannot be judged without the load.
func (c *chaos) note(event string) {
	c.Helper()
	averages, err := os.ReadFile("/proc/loadavg")
	require.NoError(c, err)
	load, _, _ := strings.Cut(string(averages), " ")
	c.Logf("%s, load %s on %d cores: %s", time.Now().Format("15:04:05.000"), load, runtime.NumCPU(), event)
}

// draw is a time between two others.
func (c *chaos) draw(from, to time.Duration) time.Duration {
	return from + time.Duration(c.rnd.Int64N(int64(to-from)))
}

// chaosExits are the exit codes that a starting node may have: the store is out, or, for a released
// node, the leader died before it granted a chain epoch.
var chaosExits = []int{exit.Unavailable, exit.Unknown}

// watch starts nodes again that gave up, and fails the test if one ended for
// another reason.
func (c *chaos) watch() {
	c.Helper()
	c.areWell()
	c.fault("gave up", c.supervise(chaosExits...))
}

// pass lets time pass, and does what becomes due.
func (c *chaos) pass(d time.Duration) {
	c.Helper()
	for until := time.Now().Add(d); ; {
		c.watch()
		next := until
		if len(c.dues) > 0 && c.dues[0].at.Before(until) {
			next = c.dues[0].at
		}
		<-time.After(time.Until(next))
		require.True(c, time.Now().Before(c.late), "no progress for %v: %v", chaosStallMax, c.faults)
		if next == until {
			return
		}
		c.do()
	}
}

// do does what is due next.
func (c *chaos) do() {
	next := c.dues[0]
	c.dues = c.dues[1:]
	next.do()
}

// recover lets all faults come to their end, and waits until the cluster is
// whole.
func (c *chaos) recover() {
	c.Helper()
	for len(c.dues) > 0 {
		c.pass(time.Until(c.dues[0].at) + time.Millisecond)
	}
	c.store.calm()
	c.settle(chaosExits...)
}
