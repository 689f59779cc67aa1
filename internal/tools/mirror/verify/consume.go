package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

const (
	quietTime = 500 * time.Millisecond // without records, before the source is asked whether it has more
	patience  = time.Minute            // without records, before a read fails
)

// A span is the offsets [next, end) of a source's partition that are still to be read.
type span struct {
	source.Partition
	topicID   [16]byte
	next, end int64
	take      func(*kgo.Record) error // gets each committed record
	err       error
}

func (s *span) done() bool { return s.next >= s.end || s.err != nil }

func (s *span) deliver(records []*kgo.Record) {
	for _, record := range records {
		switch {
		case s.done():
			return
		case record.Offset < s.next:
			s.err = fmt.Errorf("the source went back from offset %d to %d", s.next, record.Offset)
		case record.Offset < s.end && !record.Attrs.IsControl():
			s.err = s.take(record)
		}
		s.next = record.Offset + 1
	}
}

// consume reads spans with one consumer, until each is done. It skips what the source has trimmed.
func (r *run) consume(ctx context.Context, spans []*span) error {
	open := make(map[source.Partition]*span)
	offsets := make(map[string]map[int32]kgo.Offset)
	for _, s := range spans {
		if s.done() {
			continue
		}
		open[s.Partition] = s
		if offsets[s.Topic] == nil {
			offsets[s.Topic] = make(map[int32]kgo.Offset)
		}
		offsets[s.Topic][s.Number] = kgo.NewOffset().At(s.next)
	}
	if len(open) == 0 {
		return nil
	}
	consumer, err := kgo.NewClient(append(slices.Clip(r.Source),
		kgo.ConsumePartitions(offsets),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords(), // a partition often ends with a marker
		kgo.FetchMaxBytes(4<<20),
		kgo.MaxConcurrentFetches(2),
		kgo.FetchMaxWait(quietTime/5),
		kgo.MetadataMinAge(quietTime),
	)...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for lastRecord := time.Now(); len(open) > 0; {
		poll, cancel := context.WithTimeout(ctx, quietTime)
		fetches := consumer.PollFetches(poll)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if deliver(fetches, open) {
			lastRecord = time.Now()
		} else {
			r.skipGaps(ctx, open, time.Since(lastRecord) > patience)
		}
		for p, s := range open {
			if s.done() {
				consumer.PauseFetchPartitions(map[string][]int32{p.Topic: {p.Number}})
				delete(open, p)
			}
		}
	}
	return nil
}

// deliver hands out the records of a poll, to all partitions at once. It reports whether there were any.
func deliver(fetches kgo.Fetches, open map[source.Partition]*span) bool {
	records := make(map[*span][]*kgo.Record)
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		s := open[source.Partition{Topic: p.Topic, Number: p.Partition}]
		if s == nil {
			return
		}
		if p.Err != nil && !errors.Is(p.Err, kerr.UnknownServerError) { // the consumer tries that again, within patience
			s.err = fmt.Errorf("read the source: %w", p.Err)
		}
		if len(p.Records) > 0 {
			records[s] = append(records[s], p.Records...)
		}
	})
	var g errgroup.Group
	for s, some := range records {
		g.Go(func() error {
			s.deliver(some)
			return nil
		})
	}
	_ = g.Wait() // the errors are in the spans
	return len(records) > 0
}

// skipGaps ends the spans whose remaining offsets have no records. A consumer does not tell its
// position, and so cannot show that compaction or a trim has removed the end of a span.
func (r *run) skipGaps(ctx context.Context, open map[source.Partition]*span, giveUp bool) {
	for p, bounds := range source.ListBounds(ctx, r.source, slices.Collect(maps.Keys(open))) {
		s := open[p]
		empty, err := false, bounds.Err
		if err == nil {
			empty, err = r.isEmpty(ctx, s, bounds)
		}
		switch {
		case s.done():
		case empty:
			s.next = s.end
		case bounds.Err == nil && bounds.End < s.end:
			s.err = fmt.Errorf("the source was truncated to offset %d", bounds.End)
		case giveUp:
			s.err = errors.Join(fmt.Errorf("the source has sent no record at offset %d for %v", s.next, patience), err)
		}
	}
}

// isEmpty reports whether the leader shows that the rest of a span has no committed record.
func (r *run) isEmpty(ctx context.Context, s *span, bounds source.Bounds) (bool, error) {
	for offset := max(s.next, bounds.Start); offset < s.end; {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition = s.Number
		partition.FetchOffset = offset
		partition.PartitionMaxBytes = 1 << 20
		request := kmsg.NewPtrFetchRequest()
		request.IsolationLevel = 1
		request.Topics = []kmsg.FetchRequestTopic{{Topic: s.Topic, TopicID: s.topicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		response, err := request.RequestWith(ctx, r.source.Broker(int(bounds.Leader)))
		if err != nil || len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
			return false, err
		}
		options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted(), Topic: s.Topic, Partition: s.Number}
		fetched, next := kgo.ProcessFetchPartition(options, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if len(fetched.Records) > 0 {
			return fetched.Records[0].Offset >= s.end, nil
		}
		if fetched.Err != nil || next <= offset {
			return false, fetched.Err
		}
		offset = next
	}
	return true, nil
}
