package limits

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// OfMetadata returns the gauges of the limits that the replicated metadata enforce.
func OfMetadata(view func(func(*fsm.State))) []prometheus.Collector {
	gauge := func(name string, limit float64, used func(*fsm.State) float64) prometheus.Collector {
		return Gauge(name, func() (ratio float64) {
			view(func(s *fsm.State) { ratio = used(s) / limit })
			return ratio
		})
	}
	return []prometheus.Collector{
		gauge("attachments", fsm.AttachmentMax, func(s *fsm.State) float64 { return float64(s.HighestAttachment()) }),
		gauge("tokens", fsm.TokensMax, unrevokedTokens),
		gauge("log_holds", fsm.HoldsMax, largest(0, func(l *fsm.Log) int { return len(l.Holds) })),
		gauge("topic_partitions", fsm.PartitionsMax, largest(1, (*fsm.Log).Partitions)),
		gauge("trash", 1, trashUsed),
		gauge("token_trash", 1, largestTrashShare),
	}
}

// trashUsed returns the use of the limit of the whole trash that is closer: that of its items or that of their logs.
func trashUsed(s *fsm.State) float64 {
	var items, logs float64
	for item := range s.Trash() {
		items++
		logs += float64(len(item.Logs))
	}
	return max(items/fsm.TrashItemsMax, logs/fsm.TrashLogsMax)
}

// largestTrashShare is trashUsed for the owner that has used most of its share.
func largestTrashShare(s *fsm.State) (most float64) {
	items := make(map[string]float64)
	logs := make(map[string]float64)
	for item := range s.Trash() {
		items[item.Owner]++
		logs[item.Owner] += float64(len(item.Logs))
		most = max(most, items[item.Owner]/fsm.TrashOwnerItemsMax, logs[item.Owner]/fsm.TrashOwnerLogsMax)
	}
	return most
}

// unrevokedTokens leaves the revoked ones out, because a new token takes the place of one.
func unrevokedTokens(s *fsm.State) (count float64) {
	for _, t := range s.Tokens() {
		if t.State != fsm.TokenRevoked {
			count++
		}
	}
	return count
}

// largest returns a function that finds the largest size of any log. It looks only at the logs that have changed,
// and remembers only those above the least size.
func largest(least int, size func(*fsm.Log) int) func(*fsm.State) float64 {
	var (
		mu     sync.Mutex
		mark   fsm.Mark
		sizes  = make(map[fragment.LogID]int)
		counts = make(map[int]int) // of logs, by size
	)
	return func(s *fsm.State) float64 {
		mu.Lock()
		defer mu.Unlock()
		changed, all, next := fsm.ChangedLogs(s, mark)
		mark = next
		if all {
			clear(sizes)
			clear(counts)
		}
		for id, l := range changed {
			if old, ok := sizes[id]; ok {
				counts[old]--
				delete(sizes, id)
			}
			if l == nil {
				continue
			}
			if n := size(l); n > least {
				sizes[id] = n
				counts[n]++
			}
		}
		most := least * min(s.LogCount(), 1)
		for n, logs := range counts {
			if logs > 0 {
				most = max(most, n)
			}
		}
		return float64(most)
	}
}
