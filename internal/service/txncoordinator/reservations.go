package txncoordinator

import (
	"maps"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/txn"
)

// reservationLife covers the time from a check to its write, which includes a join.
const reservationLife = time.Second

// reservations lets only one of the atomic appends that expect the same tail pass its check. Without them, appends
// that arrive together would all pass, and all but one would be refused at the write.
//
// They are only in the memory of the log's writer, and hold back nothing but checks. So a lost or expired one can
// waste LSNs, and do no other harm. A reservation is for one tail, so the write that moves the tail need not release it.
//
// The zero value is ready. Safe for concurrent use.
type reservations struct {
	mu    sync.Mutex
	byLog map[fragment.LogID]reservation
}

type reservation struct {
	holder  txn.Producer // each attempt of an append has its own
	tail    fragment.LSN
	expires time.Time
}

func (r reservation) hasExpired() bool { return !time.Now().Before(r.expires) }

// reserve returns false if the tail is reserved already.
func (s *reservations) reserve(log fragment.LogID, tail fragment.LSN, holder txn.Producer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.byLog[log]; r.tail == tail && !r.hasExpired() {
		return false
	}
	if s.byLog == nil {
		s.byLog = map[fragment.LogID]reservation{}
	}
	s.byLog[log] = reservation{holder: holder, tail: tail, expires: time.Now().Add(reservationLife)}
	return true
}

// release does nothing if the log's reservation has another holder.
func (s *reservations) release(log fragment.LogID, holder txn.Producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byLog[log].holder == holder {
		delete(s.byLog, log)
	}
}

// dropExpired frees the memory of old reservations.
func (s *reservations) dropExpired() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byLog, func(_ fragment.LogID, r reservation) bool { return r.hasExpired() })
}
