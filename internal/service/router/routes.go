package router

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// routeTimeout is how long batches that are in flight to a node may hold up
// those for the log's next writer. Then the connection to that node is dropped:
// what was in flight on it has an unknown outcome, and comes again.
const routeTimeout = time.Second

// routes is where the batches are, log by log, that were forwarded and are not
// answered yet. A log's are all at one node.
type routes struct {
	drop  func(addr string) // ends the connection to a node
	watch routeWatch
	count atomic.Int64 // of batches; 0 spares those that are written here the lock

	mu       sync.Mutex
	all      map[fragment.LogID]*route // guarded by mu
	checking bool                      // dropLost is scheduled or runs; guarded by mu
}

// routeWatch returns a function that reports whether the cluster has since taken a log from the node at addr.
type routeWatch func(log fragment.LogID, addr string) (lost func() bool)

// route is where the batches of one log are.
type route struct {
	addr     string
	inFlight int
	idle     chan struct{} // closed with inFlight back at 0
	lost     func() bool   // only dropLost uses it
}

func (r *routes) init(drop func(string), watch routeWatch) {
	r.drop = drop
	r.watch = watch
	r.all = make(map[fragment.LogID]*route)
}

// enter waits until nothing of a log is in flight elsewhere, and counts one
// more batch to addr, if that is not this node. leave must follow then.
func (r *routes) enter(ctx context.Context, log fragment.LogID, addr string) error {
	if addr == "" && r.count.Load() == 0 {
		return nil
	}
	late := time.NewTimer(routeTimeout)
	defer late.Stop()
	for {
		x := r.join(log, addr)
		if x == nil {
			return nil
		}
		select {
		case <-x.idle:
		case <-late.C:
			r.drop(x.addr)
		case <-ctx.Done():
			return fmt.Errorf("%w: earlier batches are still in flight to the log's previous writer: %w", api.ErrUnavailable, ctx.Err())
		}
	}
}

// tryEnter is enter where nothing is to be waited for; false: something is.
func (r *routes) tryEnter(log fragment.LogID, addr string) bool {
	return addr == "" && r.count.Load() == 0 || r.join(log, addr) == nil
}

// join counts one more batch to addr, or returns the route to another node that
// is not idle.
func (r *routes) join(log fragment.LogID, addr string) *route {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.all[log]
	switch {
	case x != nil && x.addr != addr:
		return x
	case addr == "":
		return nil
	case x == nil:
		x = &route{addr: addr, idle: make(chan struct{}), lost: r.watch(log, addr)}
		r.all[log] = x
	}
	if !r.checking {
		r.checking = true
		time.AfterFunc(recheckEvery, r.dropLost)
	}
	x.inFlight++
	r.count.Add(1)
	return nil
}

// leave says that a batch is answered, or was not taken.
func (r *routes) leave(log fragment.LogID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count.Add(-1)
	x := r.all[log]
	if x.inFlight--; x.inFlight == 0 {
		delete(r.all, log)
		close(x.idle)
	}
}

// dropLost drops the connections to the nodes that have lost the log of a route. That ends the batches in flight
// there, whose senders send them again. It repeats itself while there are routes.
//
// It runs at intervals, and not at each change of the metadata. After a takeover, thousands of routes can wait
// while each of their logs makes such a change.
func (r *routes) dropLost() {
	r.mu.Lock()
	all := maps.Clone(r.all)
	r.mu.Unlock()

	addrs := make(map[string]bool)
	for log, x := range all {
		if x.lost() {
			addrs[x.addr] = true
			x.lost = r.watch(log, x.addr) // the leader may choose the same node again
		}
	}
	for addr := range addrs {
		r.drop(addr)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.checking = len(r.all) > 0
	if r.checking {
		time.AfterFunc(recheckEvery, r.dropLost)
	}
}
