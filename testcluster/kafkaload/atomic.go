package kafkaload

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// appendAtomic appends to all partitions with the Go client, between the transactions of the Kafka
// producers. It repeats some acknowledged appends too.
func (c *client) appendAtomic(logs []*wpd.Log) error {
	for c.sleep(c.producing, 3*c.Pause) {
		t := c.outcomes.begin("atomic", false)
		a, writes := wpd.Atomic{ID: t.id, Sequence: uint64(t.number)}, make([]*write, len(logs))
		for p, log := range logs {
			writes[p] = c.outcomes.intend(t, int32(p))
			a.Parts = append(a.Parts, wpd.Part{Log: log, Entries: []wpd.Entry{{Data: []byte(writes[p].value)}}})
		}
		c.outcomes.askCommit(t)
		for again := true; again; {
			ctx, cancel := context.WithTimeout(c.ctx, c.Timeout)
			acks, err := c.Transactions.AppendAtomic(ctx, a)
			cancel()
			again = err != nil || c.rnd.IntN(4) == 0
			if err == nil {
				err = c.outcomes.told(t, true, "the append was acknowledged")
				for p, w := range writes {
					err = errors.Join(err, c.outcomes.stored(w, int64(acks[p].From)-1))
				}
			}
			passing := errors.Is(err, wpd.ErrUncertain) || errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errs.Has[*wpd.BusyError](err)
			if err != nil && (!passing || !c.sleep(c.ctx, c.Backoff)) {
				return fmt.Errorf("sequence %d: %w", a.Sequence, err)
			}
		}
	}
	return nil
}
