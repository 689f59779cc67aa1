package router

import (
	"maps"
	"math"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// refusedFor is how long a client may take to send its oldest batch again.
	refusedFor = 30 * time.Second
	refusedMax = 1 << 16
)

// refusedBatches remembers the oldest batch that this node has failed, for each Kafka producer and log.
//
// A log that does not know a producer cannot tell whether a batch above sequence 0 continues what
// was forgotten or deleted, or has overtaken an earlier batch. So it refuses. Clients resend in order,
// from their oldest unanswered batch: if that is the refused one, nothing earlier will follow.
// All failures that a client retries count, or a second batch would pass while the first fails for another reason.
type refusedBatches struct {
	mu  sync.Mutex
	all map[refusedKey]refusedBatch
}

type refusedKey struct {
	log      fragment.LogID
	producer int64
	epoch    int16
}

type refusedBatch struct {
	sequence int32
	at       time.Time
}

func (b refusedBatch) expired() bool { return time.Since(b.at) > refusedFor }

// precedes allows for sequences that wrap around.
func (b refusedBatch) precedes(sequence int32) bool {
	return (b.sequence-sequence)&math.MaxInt32 >= 1<<30
}

func (r *refusedBatches) note(log fragment.LogID, p topics.Producer) {
	if p.ID < 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	key := refusedKey{log, p.ID, p.Epoch}
	old, ok := r.all[key]
	if ok && old.precedes(p.Sequence) && !old.expired() {
		return
	}
	if len(r.all) >= refusedMax {
		maps.DeleteFunc(r.all, func(_ refusedKey, b refusedBatch) bool { return b.expired() })
		if len(r.all) >= refusedMax/2 {
			r.all = nil // forgetting costs a client one more attempt
		}
	}
	if r.all == nil {
		r.all = make(map[refusedKey]refusedBatch)
	}
	r.all[key] = refusedBatch{p.Sequence, time.Now()}
}

// forget is for a batch that its client will not send again. The later ones must not wait for it.
func (r *refusedBatches) forget(log fragment.LogID, p topics.Producer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := refusedKey{log, p.ID, p.Epoch}
	if !r.all[key].precedes(p.Sequence) {
		delete(r.all, key)
	}
}

// isOldest reports whether a batch has failed before, and no earlier one of its producer has.
func (r *refusedBatches) isOldest(log fragment.LogID, p topics.Producer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, ok := r.all[refusedKey{log, p.ID, p.Epoch}]
	return ok && old.sequence == p.Sequence && !old.expired()
}
