package limits

import (
	"github.com/prometheus/client_golang/prometheus"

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
		gauge("log_holds", fsm.HoldsMax, largest(func(l *fsm.Log) int { return len(l.Holds) })),
		gauge("topic_partitions", fsm.PartitionsMax, largest((*fsm.Log).Partitions)),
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

// largest returns a function that finds the largest size of any log.
func largest(size func(*fsm.Log) int) func(*fsm.State) float64 {
	return func(s *fsm.State) float64 {
		most := 0
		for l := range s.Logs("") {
			most = max(most, size(l))
		}
		return float64(most)
	}
}
