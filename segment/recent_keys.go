package segment

import (
	"maps"
	"sync"
	"time"
)

const recentFor = time.Minute

// recentKeys is a set that forgets a key after recentFor. The zero value is empty. Safe for concurrent use.
type recentKeys struct {
	mu     sync.Mutex
	added  map[string]time.Time
	pruned time.Time
}

func (k *recentKeys) add(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if k.added == nil {
		k.added = make(map[string]time.Time)
	}
	if now.Sub(k.pruned) > recentFor {
		maps.DeleteFunc(k.added, func(_ string, at time.Time) bool { return now.Sub(at) > recentFor })
		k.pruned = now
	}
	k.added[key] = now
}

func (k *recentKeys) has(key string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	at, ok := k.added[key]
	return ok && time.Since(at) <= recentFor
}
