package fetch

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// With the client's kgo.Rack, a leader may send a subscription to a replica in that rack (KIP-392).
const (
	// replicaStay is when a subscription asks its leader again. Only the leader knows that a replica has fallen behind.
	replicaStay = 30 * time.Second
	// replicaPause is how long a leader is not told the rack after its replica has failed, or has sent a subscription
	// back. It would choose the same replica again, which this client may be unable to reach.
	replicaPause = time.Minute
)

// rackFor returns the rack that a request to a broker names.
func (f *Fetcher) rackFor(broker int32) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.replicaFailed[broker]) < replicaPause {
		return ""
	}
	return f.rack
}

// noteFailure pauses the redirects of a subscription's leader, if b is its replica.
func (b *broker) noteFailure(s *subscription) {
	if b.id == s.Leader {
		return
	}
	f := b.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	f.replicaFailed[s.Leader] = time.Now()
}

// redirect hands a subscription to another broker if the answer asks for that, and reports whether it did. No handler
// may be running.
func (b *broker) redirect(s *subscription, p *kmsg.FetchResponseTopicPartition) bool {
	to := p.PreferredReadReplica
	servedHere := to < 0 || to == b.id || p.ErrorCode != 0 || len(p.RecordBatches) > 0
	if b.fetcher.rack == "" || servedHere {
		return false
	}
	if b.id != s.Leader {
		b.noteFailure(s)
		to = s.Leader
	}
	s.redirected = time.Now()
	b.fetcher.subscribe(s, to)
	return true
}

// returnToLeaders hands back the subscriptions that have stayed at this replica for long enough.
func (b *broker) returnToLeaders() {
	b.active = slices.DeleteFunc(b.active, func(s *subscription) bool {
		if b.id == s.Leader || time.Since(s.redirected) < replicaStay {
			return false
		}
		b.handling.Wait() // its next batches must not overtake these
		b.fetcher.subscribe(s, s.Leader)
		return true
	})
}
