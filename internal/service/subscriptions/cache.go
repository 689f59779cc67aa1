package subscriptions

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// cacheBytesMax bounds the entries that a subscription keeps in memory. Config.CacheBytes bounds those of a node.
	cacheBytesMax = 16 << 20
	// unitBytesMin is what a unit may keep beyond those bounds while a worker waits, so that deliveries never stop.
	unitBytesMin = 64 << 10
	// starvedAfter is how long a worker waits for busy units to free the cache. Then their entries are dropped, so
	// that the read can reach other units.
	starvedAfter = 100 * time.Millisecond
	// unusedAfter is how long after the last pull a subscription keeps its entries while the node's cache is half full.
	unusedAfter = time.Second
)

// cache is what a subscription knows of the entries that its units keep.
type cache struct {
	cachedBytes int
	evictedAt   fragment.Micros
}

func (s *subscription) hasRoom() bool {
	return s.cachedBytes < cacheBytesMax && s.c.cachedBytes.Load() < s.c.cfg.CacheBytes
}

func (s *subscription) addCachedBytes(u *unit, n int) {
	u.cachedBytes += n
	s.cachedBytes += n
	s.c.cachedBytes.Add(int64(n))
}

// keep adds a unit's next entry to the cache.
func (s *subscription) keep(u *unit, e *api.Match) {
	u.cached = append(u.cached, cloneEntry(*e))
	u.cachedTo = e.LSN + 1
	s.addCachedBytes(u, sizeOf(e))
}

// uncache drops all but the first n entries of a unit. Deliveries share the list, so its elements never change.
func (s *subscription) uncache(u *unit, n int) {
	if n >= len(u.cached) {
		return
	}
	for i := range u.cached[n:] {
		s.addCachedBytes(u, -sizeOf(&u.cached[n+i]))
	}
	u.cachedTo = u.cached[n].LSN
	u.cached = append([]api.Match(nil), u.cached[:n]...)
}

// uncacheDone drops the entries below a unit's floor, and gives its first span the best time that is known.
func (s *subscription) uncacheDone(u *unit) {
	var at fragment.Micros
	for len(u.cached) > 0 && u.cached[0].LSN < u.floor {
		s.addCachedBytes(u, -sizeOf(&u.cached[0]))
		at = u.cached[0].Time
		u.cached = u.cached[1:]
	}
	if len(u.cached) == 0 {
		u.cached = nil
	} else {
		at = u.cached[0].Time
	}
	if at != 0 && len(u.spans) > 0 && u.id.kind.isRange() {
		u.spans[0].time = at
	}
}

// uncacheFailed keeps the failed entry as long as such entries leave room for the others.
func (s *subscription) uncacheFailed(u *unit) {
	s.uncache(u, 1)
	if s.cachedBytes > cacheBytesMax*3/4 || !s.hasRoom() {
		s.uncache(u, 0)
	}
}

// starvedAt returns when the longest waiter begins to starve, or 0 if the cache is not what it waits for.
func (s *subscription) starvedAt() fragment.Micros {
	if len(s.waiters) == 0 || s.ready.len > 0 || s.hasRoom() {
		return 0
	}
	return max(s.waiters[0].since, s.evictedAt) + micros(starvedAfter)
}

// steerCache empties the cache of a subscription without workers, or with a worker that starves.
func (s *subscription) steerCache(t fragment.Micros) {
	starvedAt := s.starvedAt()
	starves := starvedAt != 0 && starvedAt <= t
	unused := len(s.waiters) == 0 && t >= s.pulledAt+micros(unusedAfter)
	isNeededElsewhere := unused && s.c.cachedBytes.Load() > s.c.cfg.CacheBytes/2
	if isNeededElsewhere {
		s.pulledAt = 0 // or it would fetch them again at once
	}
	if !starves && s.hasWorkers(t) {
		return
	}
	s.evictedAt = t
	if s.cachedBytes == 0 {
		return
	}
	for _, u := range s.units {
		s.uncache(u, 0)
	}
	for _, q := range []*queue{&s.ready, &s.suspects.queue} {
		for q.len > 0 {
			s.schedule(q.first)
		}
	}
}

// mayFetch reports whether more entries may be read. Other subscriptions may fill the node's cache, so an empty one
// always gets what a waiting worker needs.
func (s *subscription) mayFetch() bool {
	needed := len(s.waiters) > 0 && s.ready.len == 0
	return s.hasRoom() || needed && s.cachedBytes < cacheBytesMax/16
}
