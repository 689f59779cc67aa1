package kafkaload

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// Count returns one of the counts so far.
func (r *Running) Count(what string) int {
	switch committed, aborted := r.outcomes.count(); what {
	case TxnCommitted:
		return committed
	case TxnAborted:
		return aborted
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[what]
}

// consume follows a partition from its start.
func (c *client) consume(partition int32) error {
	for at, pause := int64(0), c.Pause; c.rest(pause); {
		next, err := c.fetch(partition, at, c.Timeout/2)
		if err == nil && c.rnd.IntN(4) == 0 {
			err = c.askEnd(partition)
		}
		if pause = c.Pause; !excused(err, kerr.NotLeaderForPartition) {
			return err
		} else if err != nil {
			pause = max(c.Backoff, c.Pause/2)
		}
		c.count(Consumed, int(next-at))
		c.mu.Lock()
		at, c.consumed[partition] = next, next
		c.mu.Unlock()
	}
	return nil
}

// fetch reads once from a valid offset, and returns the next. No node may call it out of range.
func (c *client) fetch(partition int32, offset int64, wait time.Duration) (int64, error) {
	addr, err := c.leader(partition)
	if err != nil {
		return offset, err
	}
	req := kafkatest.FetchRequest(c.topic, partition, offset)
	req.MaxWaitMillis = int32(wait.Milliseconds())
	if c.rnd.IntN(8) == 0 {
		req.MaxBytes = 500 // so that the next fetch starts inside a batch of entries
	}
	resp, err := ask[*kmsg.FetchResponse](c, addr, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	next := offset
	if err == nil {
		next, err = c.saw(partition, offset, resp.Topics[0].Partitions[0])
	}
	if err != nil {
		c.failedAt(partition, addr)
		return offset, fmt.Errorf("fetch from offset %d at %s: %w", offset, addr, err)
	}
	return next, nil
}

func (c *client) saw(partition int32, next int64, p kmsg.FetchResponseTopicPartition) (int64, error) {
	log := c.logs[partition]
	records, _, err := recordtest.Decode(p.RecordBatches)
	if err != nil {
		return 0, err
	}
	if len(records) > 0 {
		first := new(kmsg.RecordBatch)
		if err := first.ReadFrom(p.RecordBatches); err != nil {
			return 0, err
		}
		if first.ProducerID < 0 {
			c.count(Converted, 1)
		} else {
			c.count(AsSent, 1)
			if next > first.FirstOffset && next <= first.FirstOffset+int64(first.LastOffsetDelta) {
				records = records[next-first.FirstOffset:]
			}
		}
	}
	for _, r := range records {
		if e, err := testcluster.ParseEntry(r.Value); err != nil {
			return 0, err
		} else if r.Offset != next || string(r.Key) != e.Producer {
			return 0, fmt.Errorf("offset %d with key %q comes where %d with key %q should", r.Offset, r.Key, next, e.Producer)
		}
		next++
		if err := c.Ledger(log).Saw(log, wpd.Entry{LSN: wpd.LSN(next), Data: r.Value}); err != nil {
			return 0, err
		}
	}
	if p.HighWatermark < next || p.LogStartOffset != 0 {
		return 0, fmt.Errorf("the partition is said to be [%d, %d), although it has [0, %d)", p.LogStartOffset, p.HighWatermark, next)
	}
	c.Ledger(log).Tail(log, 0, wpd.LSN(p.HighWatermark+1)) // it may be old, but never too high
	return next, nil
}

// askEnd notes the end that some node tells, which must cover all that was acknowledged before.
func (c *client) askEnd(partition int32) error {
	log := c.logs[partition]
	now := c.Ledger(log).Now()
	resp, err := ask[*kmsg.ListOffsetsResponse](c, c.anyBroker(), &kmsg.ListOffsetsRequest{Version: 6, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: c.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: -1}},
	}}})
	if err != nil {
		return err
	}
	p := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return fmt.Errorf("ask for the end: %w", err)
	}
	c.Ledger(log).Tail(log, now, wpd.LSN(p.Offset+1))
	return nil
}
