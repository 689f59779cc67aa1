package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Producers implements topics.Local. The result is durable.
func (t *localTopics) Producers(ctx context.Context, id fragment.LogID) ([]*fragment.KafkaProducer, error) {
	l, err := t.s.logs.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	defer l.release()
	if err := t.s.current(ctx, l); err != nil {
		return nil, err
	}
	l.mu.Lock()
	state := l.protocols.Kafka()
	c, n := l.chain, l.last
	l.mu.Unlock()
	if state == nil {
		return nil, nil
	}
	if c != nil {
		if err := c.AwaitCommitted(ctx, n); err != nil {
			return nil, fmt.Errorf("%w: the answer is not durable yet: %v", api.ErrUnavailable, err)
		}
	}
	return state.Producers, nil
}
