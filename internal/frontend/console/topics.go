package console

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// partitions are the logs that rows of a list stand for, by the id of the row's own log.
type partitions map[fragment.LogID][]*fsm.Log

func topicOf(l *fsm.Log) string {
	topic, _ := fsm.SplitPartition(l.Name)
	return topic
}

func lacksKafkaName(l *fsm.Log) bool {
	_, ok := topics.NameOf(topicOf(l))
	return !ok
}

// partitionsOf returns a topic's logs by their numbers.
func partitionsOf(s *fsm.State, topic string) (logs []*fsm.Log) {
	for l, ok := s.Partition(topic, 0); ok; l, ok = s.Partition(topic, len(logs)) {
		logs = append(logs, l)
	}
	return logs
}

// sum returns the sizes with those of whole topics in place of their rows'.
func (p partitions) sum(sizes map[fragment.LogID]logSize) map[fragment.LogID]logSize {
	if len(p) == 0 || sizes == nil {
		return sizes
	}
	summed := maps.Clone(sizes)
	for row, logs := range p {
		var sum logSize
		for _, l := range logs {
			s := sizes[l.ID]
			sum = logSize{sum.entries + s.entries, sum.bytes + s.bytes, max(sum.lastAppend, s.lastAppend)}
		}
		summed[row] = sum
	}
	return summed
}

// topicRow describes a topic as one log that has the entries of all partitions. A permission on
// one partition is one on all, so it checks none.
func (c *console) topicRow(ctx context.Context, first *fsm.Log) foundLog {
	topic := topicOf(first)
	prefix := fsm.PartitionName(topic, 0)
	infos, err := c.describeLogs(ctx, prefix[:len(prefix)-1], fsm.PartitionsMax)
	if err == nil && first.Name == topic {
		var plain []api.LogInfo
		plain, err = c.describeLogs(ctx, topic, 1)
		infos = append(infos, slices.DeleteFunc(plain, func(l api.LogInfo) bool { return l.ID != first.ID })...)
	}
	sum := api.LogInfo{Name: topic, ID: first.ID, First: 1, Tail: 1, Partitions: first.Partitions()}
	for _, l := range infos {
		sum.Config = l.Config
		sum.Tail += fragment.LSN(jsonlines.EntryCount(l))
		sum.Bytes += l.Bytes
		sum.Fork.SharedBytes += l.Fork.SharedBytes
		sum.TailUnconfirmed = sum.TailUnconfirmed || l.TailUnconfirmed
		sum.Importing = sum.Importing || l.Importing
		sum.Holds = append(l.Holds, sum.Holds...)
		sum.Holds = sum.Holds[:min(1, len(sum.Holds))]
		if l.ID == first.ID {
			sum.Created, sum.Fork.At = l.Created, l.Fork.At // not the source, which the caller may not see
			if l.Fork.Source == l.Name {                    // it was restored from the trash
				sum.Fork.Source = topic
			}
		}
		if l.LastAppend.After(sum.LastAppend) {
			sum.LastAppend = l.LastAppend
		}
	}
	row := foundLog{Log: message{rpc.LogTo(sum)}, Topic: true}
	if err != nil {
		row.Error = fmt.Sprintf("the details of its partitions are not known: %v", err)
	}
	return row
}
