package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// consumeCommitted follows a partition of the transactions' topic with read_committed.
func (c *client) consumeCommitted(partition int32) error {
	for at := int64(0); c.rest(c.Pause); {
		next, err := c.fetchCommitted(partition, at)
		if !excused(err, kerr.NotLeaderForPartition) {
			return fmt.Errorf("fetch from offset %d: %w", at, err)
		} else if err != nil {
			clear(c.leaders)
			continue
		}
		c.mu.Lock()
		at, c.passed[partition] = next, next
		c.mu.Unlock()
	}
	return nil
}

func (c *client) fetchCommitted(partition int32, from int64) (int64, error) {
	addr, err := c.leader(partition)
	if err != nil {
		return 0, err
	}
	req := kafkatest.FetchRequest(c.topic, partition, from)
	req.IsolationLevel, req.MaxWaitMillis = 1, int32(c.Timeout.Milliseconds()/2)
	resp, err := ask[*kmsg.FetchResponse](c, addr, req)
	if err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	records, _, err := recordtest.Decode(p.RecordBatches)
	if err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode)); err != nil {
		return 0, err
	}
	next, values := from, make(map[int64]string)
	for _, r := range records {
		if r.Offset < next || r.Offset >= p.LastStableOffset {
			return 0, fmt.Errorf("%s sends offset %d, want one in [%d, %d)", addr, r.Offset, next, p.LastStableOffset)
		}
		next = r.Offset + 1
		if r.Key == nil { // only control records have keys
			values[r.Offset] = string(r.Value)
		}
	}
	return next, c.outcomes.read(partition, from, next, p.LastStableOffset, values)
}

func (r *Running) txnLogs(ctx context.Context, through *wpd.Client) (logs []*wpd.Log, _ error) {
	for p := range r.Partitions {
		log, err := through.Log(ctx, fsm.PartitionName(r.Log+txnSuffix, p))
		if err != nil {
			return nil, err
		}
		logs = append(logs, log)
	}
	return logs, nil
}

// AuditTransactions reads the transactions' topic with a Go client, after Finish. The read waits for a
// transaction that hangs.
func (r *Running) AuditTransactions(ctx context.Context, through *wpd.Client) error {
	logs, err := r.txnLogs(ctx, through)
	for p, log := range logs {
		values := make(map[int64]string)
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			if err != nil {
				return fmt.Errorf("read %s: %w", log.Name(), err)
			}
			values[int64(e.LSN)-1] = string(e.Data)
		}
		err = errors.Join(err, r.outcomes.read(int32(p), 0, math.MaxInt64, 0, values))
	}
	return err
}

// AuditCopy checks that a cluster which was recovered from a copy has each transaction whole or
// not at all. The read waits for a transaction that the recovery has left open.
func (r *Running) AuditCopy(ctx context.Context, recovered *wpd.Client) error {
	logs, err := r.txnLogs(ctx, recovered)
	if errors.Is(err, wpd.ErrNotFound) {
		return nil // the topic had no records yet
	}
	if err != nil {
		return err
	}
	values := make(map[string]bool)
	for _, log := range logs {
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			if err != nil {
				return fmt.Errorf("read %s: %w", log.Name(), err)
			}
			values[string(e.Data)] = true
		}
	}
	return r.outcomes.whole(values)
}
