package check

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/topics"
)

// retained is the first offset that wpd's retention would keep of a partition, by each limit. It is 0 where the source
// has no records beyond the limit.
type retained struct{ byAge, bySize int64 }

// findExpired notes the records that the source has beyond a topic's retention. Kafka keeps them because it deletes
// whole segments, and wpd because it counts from the append.
func (r *run) findExpired(ctx context.Context, s subject, partitions []source.Partition, bounds map[source.Partition]source.Bounds, config topics.Config) {
	if config.RetentionAge > 0 {
		for p, offset := range source.OffsetsAt(ctx, r.source, partitions, time.Now().Add(-config.RetentionAge)) {
			if offset < 0 {
				offset = bounds[p].End
			}
			if offset > bounds[p].Start {
				r.retained[p] = retained{byAge: offset}
			}
		}
	}
	if config.RetentionBytes == 0 {
		return
	}
	sizes, err := r.sizes(ctx, s.name, partitions)
	if err != nil {
		s.warn("it may have records beyond retention.bytes, but its size cannot be read, which needs Describe on the cluster: %v", err)
	}
	for p, size := range sizes {
		// The source does not tell the sizes of records, so they count as equal.
		b := bounds[p]
		beyond := int64(float64(b.End-b.Start) * (1 - float64(config.RetentionBytes)/float64(max(size, 1))))
		if uint64(size) > config.RetentionBytes && beyond > 0 {
			r.retained[p] = retained{r.retained[p].byAge, b.Start + beyond}
		}
	}
}

// sizes returns the bytes of each partition's largest replica. It fails only if a partition has none that answers.
func (r *run) sizes(ctx context.Context, topic string, partitions []source.Partition) (map[source.Partition]int64, error) {
	asked := kmsg.DescribeLogDirsRequestTopic{Topic: topic}
	for _, p := range partitions {
		asked.Partitions = append(asked.Partitions, p.Number)
	}
	request := kmsg.NewPtrDescribeLogDirsRequest()
	request.Topics = append(request.Topics, asked)
	sizes := make(map[source.Partition]int64)
	var failure error
	for _, shard := range r.source.RequestSharded(ctx, request) {
		if shard.Err != nil {
			failure = shard.Err
			continue
		}
		response := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		failure = cmp.Or(failure, kerr.ErrorForCode(response.ErrorCode))
		for _, dir := range response.Dirs {
			failure = cmp.Or(failure, kerr.ErrorForCode(dir.ErrorCode))
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					id := source.Partition{Topic: t.Topic, Number: p.Partition}
					sizes[id] = max(sizes[id], p.Size)
				}
			}
		}
	}
	if len(sizes) < len(partitions) {
		return sizes, cmp.Or(failure, error(kerr.ReplicaNotAvailable))
	}
	return sizes, nil
}

// topicsShown bounds the topics that one warning names.
const topicsShown = 10

// warnOfExpired gives one warning for all topics, because most of Kafka's have such records.
func (r *run) warnOfExpired() {
	var names []string
	for p := range r.retained {
		names = append(names, p.Topic)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > topicsShown {
		names = append(names[:topicsShown], "others")
	}
	if len(names) > 0 {
		r.cluster.warn("the source has records beyond the retention of %s; wpd keeps those only while wpd mirror --follow runs, and for an hour after the promotion", strings.Join(names, ", "))
	}
}

// warnOfUnread names each topic in which a group has not read records beyond the retention.
func (r *run) warnOfUnread(s subject, g *source.Group) {
	reasons := make(map[string]string)
	for p, committed := range g.Offsets {
		switch first := r.retained[p]; {
		case committed.Offset < first.byAge:
			reasons[p.Topic] = "are older than retention.ms"
		case committed.Offset < first.bySize && reasons[p.Topic] == "":
			reasons[p.Topic] = "seem to lie beyond retention.bytes"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		s.warn("it has not read records of %s that %s, so the promotion may be refused; let it catch up, or raise the retention", name, reasons[name])
	}
}
