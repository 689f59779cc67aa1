package client

import "github.com/wpd-io/wpd/fragment"

// A stream delivers its batches in order, so a batch that a node cannot take yet holds up all that follow it. A client
// therefore has several streams to a node, called lanes, and opens each when it first needs it.
//
// Journal logs have lanes of their own, because they fill another buffer of the node. Within each kind, a log uses the
// first lane, unless much larger logs have a backlog there. Then it uses the next one. So a bulk writer stays where it
// is, and the quiet logs go around it. One log, or many of the same size, need one lane.
const (
	// lanesPerKind has room for bulk logs, for logs on their way to becoming such, and for quiet ones.
	lanesPerKind = 3
	lanesMax     = 2 * lanesPerKind
	// backlogMin is the load of other logs from which a lane is avoided. A node parks a little more than that of a stream's
	// waiting batches, and goes on receiving.
	backlogMin = 896 << 10
	// loadMin is the least that a batch adds to a load, as at the node.
	loadMin = 4 << 10
	// A log avoids a lane whose logs are avoidRatio times larger than itself, and returns once they are less than
	// returnRatio times larger. The gap keeps it from changing often, which costs a round trip each time.
	avoidRatio  = 8
	returnRatio = 4
)

// laneLoad sums up the loads of a lane's logs. A log's load is the bytes of its unanswered batches.
type laneLoad struct {
	bytes   int64
	squares int64
}

// change replaces the load of one log.
func (l *laneLoad) change(from, to int64) {
	l.bytes += to - from
	l.squares += to*to - from*from
}

// dwarfs reports whether the lane has a backlog, of logs that are ratio times larger than load. Their mean is weighted
// by bytes, so that many quiet logs do not hide a bulk writer.
func (l laneLoad) dwarfs(load, ratio int64) bool {
	return l.bytes > backlogMin && l.squares/l.bytes >= ratio*load
}

func (b *batch) load() int64 { return max(int64(b.Batch.Len()), loadMin) }

// chooseLane returns the index of the lane for a log with the given load. current is the lane that has its unanswered
// batches, or -1. loads leaves the log itself out.
func chooseLane(loads *[lanesMax]laneLoad, journal bool, current int, load int64) int {
	first := 0
	if journal {
		first = lanesPerKind
	}
	last := first + lanesPerKind - 1
	lane := first
	if first <= current && current <= last {
		lane = current
		for i := first; i < current; i++ {
			amongPeers := loads[i].bytes > backlogMin && !loads[i].dwarfs(load, returnRatio)
			if amongPeers {
				return i
			}
		}
	}
	for lane < last && loads[lane].dwarfs(load, avoidRatio) {
		lane++
	}
	return lane
}

// laneLocked returns the stream for a log's next batches, which add so much load. f is nil if the log has no others.
func (r *routes) laneLocked(log fragment.LogID, f *flow, added int64) *appends {
	n := r.targetLocked(log)
	_, journal := r.journals[log]
	if f == nil || f.at.node != n {
		return n.lanes[chooseLane(&n.loads, journal, -1, added)]
	}
	others := n.loads
	others[f.at.lane].change(f.load, 0)
	return n.lanes[chooseLane(&others, journal, f.at.lane, f.load+added)]
}

// addLoadLocked records that a batch of the flow was queued or, with negative bytes, answered.
func (f *flow) addLoadLocked(bytes int64) {
	f.at.node.loads[f.at.lane].change(f.load, f.load+bytes)
	f.load += bytes
}

// noteDurability remembers whether journals acknowledge a log.
func (r *routes) noteDurability(log fragment.LogID, journal bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noteDurabilityLocked(log, journal)
}

func (r *routes) noteDurabilityLocked(log fragment.LogID, journal bool) {
	r.budget.SetIndependent(uint64(log), journal)
	if !journal {
		delete(r.journals, log)
		return
	}
	if len(r.journals) >= routesMax {
		clear(r.journals) // each log's next acknowledgement tells again
	}
	r.journals[log] = struct{}{}
}

// endAppends aborts the node's streams. The outcome of their unanswered batches is unknown.
func (n *node) endAppends(why error) {
	for _, lane := range n.lanes {
		lane.end(why)
	}
}
