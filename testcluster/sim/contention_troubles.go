package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// trouble is a fault of a run with contention, and what it may cost.
type trouble struct {
	name      string
	nonVoters int // nodes beside the three voters
	// grace is how long after the fault's start probes may be late.
	grace time.Duration
	// slack is how much longer than quietBound each probe may take.
	slack time.Duration
	// outage excuses the probes that need the bucket.
	outage     bool
	unreadyMax int // nodes
	draw       func(*contention) fault
}

// takeoverGrace is how long the cluster may take to serve the logs of a node that cannot use the bucket.
const takeoverGrace = 15 * time.Second

// stopSpan is the time that a busy node gets to stop.
const stopSpan = 10 * time.Second

const briefPause = 1500 * time.Millisecond

var troubles = []trouble{
	{name: "wrong-mtu", grace: takeoverGrace, unreadyMax: 1, draw: func(c *contention) fault { return wrongMTU(c.voters(1)[0], 8000) }},
	{name: "crawling-link", grace: takeoverGrace, unreadyMax: 1, draw: func(c *contention) fault { return crawlingLink(c.voters(1)[0]) }},
	{name: "hanging-requests", grace: takeoverGrace, unreadyMax: 1, draw: func(c *contention) fault { return hangingRequests(c.voters(1)[0]) }},
	{name: "forgotten-connections", grace: 5 * time.Second, draw: func(c *contention) fault { return forgottenConnections(c.All()...) }},
	{name: "two-voters-without-bucket", nonVoters: 2, grace: takeoverGrace, unreadyMax: 2, draw: func(c *contention) fault { return withoutBucket(c.voters(2)) }},
	{name: "one-of-two-without-bucket", grace: stopSpan + takeoverGrace, unreadyMax: 1, draw: (*contention).oneOfTwoWithoutBucket},
	// A log may be taken over by the node that pauses next, so a probe may meet the pause of each of the four.
	{name: "pauses-in-turn", nonVoters: 2, slack: 4 * briefPause, unreadyMax: 2, draw: (*contention).pausesInTurn},
	{name: "outage", outage: true, draw: func(c *contention) fault { return withoutBucket(c.All()) }},
}

// withoutBucket makes all requests of some nodes to the store hang.
func withoutBucket(nodes []int) fault {
	var names []string
	for _, i := range nodes {
		names = append(names, name(i))
	}
	return links("cut-from-store", fmt.Sprint(names), testcluster.Link{Cut: testcluster.Stalled}, between(names, []string{testcluster.StoreHost}))
}

// oneOfTwoWithoutBucket stops one of three nodes for good, and takes the bucket from another after stopSpan.
func (c *contention) oneOfTwoWithoutBucket() fault {
	victims := c.voters(2)
	cut := withoutBucket(victims[:1])
	f := cut
	f.begin = func(w *world) {
		stopped := time.After(stopSpan)
		w.Stop(victims[1])
		<-stopped
		cut.begin(w)
	}
	return f
}

// pausesInTurn pauses one node after the other for briefPause, except the leader.
func (c *contention) pausesInTurn() fault {
	leader := c.Leader()
	ctx, stop := context.WithCancel(c.Context())
	hits := make(chan int, 1)
	pauseAll := func(w *world) {
		n := 0
		for i := 0; ctx.Err() == nil; i = (i + 1) % c.result.Nodes {
			if i == leader {
				continue
			}
			pause := pauseOf(i)
			pause.begin(w)
			_ = retry.Sleep(ctx, briefPause) // the loop notices the end
			n += pause.end(w)
			_ = retry.Sleep(ctx, 500*time.Millisecond)
		}
		hits <- n
	}
	return fault{
		what:  "all but " + name(leader),
		begin: func(w *world) { go pauseAll(w) },
		end: func(*world) int {
			stop()
			return <-hits
		},
	}
}
