package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/topics"
)

// departedFor is how long Metadata lists a broker after it has gone, which is about what Kafka takes to notice a crash.
// librdkafka looks for another coordinator only while it still tries to reach the old one, at most once a second.
// If Metadata drops that broker first, a producer that sends its transaction's offsets waits for ever.
const departedFor = 9 * time.Second

// recentBrokers remembers when each broker was last alive.
type recentBrokers struct {
	mu   sync.Mutex
	seen []seenBroker
}

type seenBroker struct {
	topics.Broker
	at time.Time
}

// with notes the live brokers, and returns them and those that have just gone.
func (r *recentBrokers) with(live []topics.Broker) []topics.Broker {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, all := time.Now(), slices.Clone(live)
	r.seen = slices.DeleteFunc(r.seen, func(old seenBroker) bool {
		return now.Sub(old.at) >= departedFor || slices.ContainsFunc(live, func(b topics.Broker) bool { return b.ID == old.ID || b.Addr == old.Addr })
	})
	for _, gone := range r.seen {
		all = append(all, gone.Broker)
	}
	for _, b := range live {
		r.seen = append(r.seen, seenBroker{b, now})
	}
	return all
}

// watchBrokers notes the live brokers until ctx ends or stop is called, because clients may not have
// asked this node lately.
func (l *listener) watchBrokers(ctx context.Context, service topics.Service) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for retry.Sleep(ctx, time.Second) == nil {
			l.recent.with(service.Layout(nil).At(l.name).Brokers)
		}
	})
	return func() { cancel(); wg.Wait() }
}
