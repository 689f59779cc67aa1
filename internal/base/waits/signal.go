package waits

// Signal wakes the goroutines that wait for a change. The zero value is ready to use. The
// caller guards it with the lock of the state that changes. Unlike sync.Cond, it can be waited for in a select.
type Signal struct {
	next chan struct{} // nil while no goroutine waits
}

// Wait returns a channel that is closed at the next change.
func (s *Signal) Wait() <-chan struct{} {
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Fire wakes all waiters.
func (s *Signal) Fire() {
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}
