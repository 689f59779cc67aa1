package metadata

import (
	"sync"

	"github.com/wpd-io/wpd/wal/api"
)

// confirmQueue holds the callbacks of AfterConfirm.
type confirmQueue struct {
	mu      sync.Mutex
	waiting []func(error) // for the next confirmation, which has not begun
	running bool          // a goroutine confirms until nothing waits
}

// AfterConfirm is Confirm without the wait. It calls f with the result of a confirmation that begins after the call.
// All callbacks that arrive during one confirmation share the next, and run in the order of their arrival. f must not
// block. After an error, which is api.ErrClosed, f is never called.
func (s *Client) AfterConfirm(f func(error)) error {
	q := &s.afterConfirm
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.running && !s.Tasks.Go(s.confirmWaiting) {
		return api.ErrClosed
	}
	q.running = true
	q.waiting = append(q.waiting, f)
	return nil
}

func (s *Client) confirmWaiting() {
	for {
		callbacks := s.afterConfirm.take()
		if len(callbacks) == 0 {
			return
		}
		err := s.Confirm(s.Tasks.Context())
		for _, f := range callbacks {
			f(err)
		}
	}
}

// take empties the queue. If it was empty, the caller's goroutine must end.
func (q *confirmQueue) take() []func(error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.waiting
	q.waiting = nil
	q.running = len(taken) > 0
	return taken
}
