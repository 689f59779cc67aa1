package fsm

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// These bound what one command adds to the metadata; see limits.go for what it takes to change them.
const (
	topicSharedExtentsMax = 256 * PartitionsMax
	// From levelAgedTopicForks on, the largest topic can be forked after nine years of weekly restarts.
	agedTopicSharedExtentsMax = 1024 * PartitionsMax

	levelAgedTopicForks uint64 = 6
)

// NewForkTopic creates a topic whose partitions are forks of all partitions of another. Each is described as by
// NewForkLog, without Create. version is that of the source's partition 0. Result.Log is the fork's partition 0.
// Refused with *StaleError, and as NewForkLog and NewCreateTopic are.
func NewForkTopic(create *fsmpb.CreateLog, version uint64, partitions []*fsmpb.ForkLog) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ForkTopic{ForkTopic: &fsmpb.ForkTopic{Create: create, Version: version, Partitions: partitions}}}
}

func (s *State) planTopicFork(c *fsmpb.ForkTopic) ([]*Log, error) {
	logs, err := s.planNewTopic(c.GetCreate())
	if err != nil {
		return nil, err
	}
	points := c.GetPartitions()
	if len(points) != len(logs) {
		return nil, &InvalidError{Field: "fork", Reason: fmt.Sprintf("it has %d fork points for %d partitions", len(points), len(logs))}
	}
	first, topic, err := s.firstPartition(points[0].GetSource())
	switch {
	case err != nil:
		return nil, err
	case first.ConfigVersion != c.GetVersion():
		return nil, &StaleError{What: "config version", Of: first.of(), Have: first.ConfigVersion, Want: c.GetVersion()}
	case first.Partitions() != len(logs):
		return nil, &InvalidError{Field: "fork", Reason: fmt.Sprintf("topic %q has %d partitions, not %d", topic, first.Partitions(), len(logs))}
	}
	shared := 0
	for p, l := range logs {
		source, ok := s.Partition(topic, p)
		if !ok || uint64(source.ID) != points[p].GetSource() {
			return nil, &InvalidError{Field: "fork", Reason: fmt.Sprintf("log %d is not partition %d of topic %q", points[p].GetSource(), p, topic)}
		}
		if l.Fork, err = source.planFork(points[p], l.Config.Key, s.cluster.Feature); err != nil {
			return nil, err
		}
		l.First, l.Base = source.First, source.Base
		l.Import = source.forkedImport(l.Fork.At)
		l.Snapshots = source.snapshotsBetween(0, l.Fork.At)
		l.ValueSpans = source.SpansBefore(l.Fork.At)
		l.recoveredEnds = source.recoveredEndsUpTo(l.Fork.At)
		shared += len(l.Fork.Shared)
		if err := s.checkTopicSharedExtents(topic, shared); err != nil {
			return nil, err
		}
	}
	return logs, nil
}

func (s *State) checkTopicSharedExtents(topic string, shared int) error {
	limit, remedy := agedTopicSharedExtentsMax, "trim it"
	if s.cluster.Feature < levelAgedTopicForks {
		limit, remedy = topicSharedExtentsMax, "raise it with wpd cluster upgrade, trim the topic"
	}
	if shared <= limit {
		return nil
	}
	return &InvalidError{Field: "fork", Reason: fmt.Sprintf(
		"topic %q has more than %d extents, which is the limit: %s, or fork at an earlier time", topic, limit, remedy)}
}
