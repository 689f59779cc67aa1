package console

import (
	"maps"
	"math"
	"slices"

	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// stepsLateMax is how many intervals the charts wait for a node whose clock is behind.
const stepsLateMax = 3

// history has what each node has told of its last hour, by identity. So the past of the charts
// does not change when a node stops answering, or restarts with an empty history.
type history struct {
	nodes map[string][]*adminv1.Activity
}

// update takes in a survey, and returns the sum of all nodes.
func (h *history) update(members []Member) []point {
	if h.nodes == nil {
		h.nodes = make(map[string][]*adminv1.Activity)
	}
	// An interval that some node has not finished would show as a drop.
	newest, complete := int64(0), int64(math.MaxInt64)
	for _, m := range members {
		told, id := m.Status.GetHistory(), m.Node.GetIdentity()
		if len(told) == 0 {
			continue
		}
		earlier := slices.DeleteFunc(h.nodes[id], func(a *adminv1.Activity) bool { return a.GetEndMicros() >= told[0].GetEndMicros() })
		h.nodes[id] = append(earlier, told...)
		end := told[len(told)-1].GetEndMicros()
		newest, complete = max(newest, end), min(complete, end)
	}
	complete = max(complete, newest-stepsLateMax*nodestats.HistoryStep.Microseconds())
	sums := make(map[int64]*adminv1.Activity)
	for id, all := range h.nodes {
		all = slices.DeleteFunc(all, func(a *adminv1.Activity) bool { return a.GetEndMicros() <= newest-nodestats.HistorySpan.Microseconds() })
		if h.nodes[id] = all; len(all) == 0 {
			delete(h.nodes, id)
		}
		for _, a := range all {
			if end := a.GetEndMicros(); end <= complete {
				sums[end] = sum(sums[end], a)
			}
		}
	}
	points, seconds := make([]point, 0, len(sums)), nodestats.HistoryStep.Seconds()
	for _, end := range slices.Sorted(maps.Keys(sums)) {
		a := sums[end]
		points = append(points, point{
			Time: float64(end) / 1e6, Entries: float64(a.AppendedEntries) / seconds, Bytes: float64(a.AppendedBytes) / seconds,
			ReadBytes: float64(a.ReadBytes) / seconds, Requests: float64(a.Requests) / seconds, Creates: float64(a.Creates) / seconds,
			AckP50: millis(a.AckP50Micros), AckP99: millis(a.AckP99Micros),
		})
	}
	return points
}

// sum adds the activity of two nodes. Percentiles cannot be added, so the slower node's count.
func sum(a, b *adminv1.Activity) *adminv1.Activity {
	return &adminv1.Activity{
		AppendedEntries: a.GetAppendedEntries() + b.GetAppendedEntries(), AppendedBytes: a.GetAppendedBytes() + b.GetAppendedBytes(),
		ReadBytes: a.GetReadBytes() + b.GetReadBytes(), Requests: a.GetRequests() + b.GetRequests(), Creates: a.GetCreates() + b.GetCreates(),
		AckP50Micros: max(a.GetAckP50Micros(), b.GetAckP50Micros()), AckP99Micros: max(a.GetAckP99Micros(), b.GetAckP99Micros()),
	}
}
