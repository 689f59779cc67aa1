package reading

// Waker is notified of a change of a log. Wake runs under the log's lock, and must not block.
type Waker interface{ Wake() }

// Notify has w woken once, when the channel of Watch is next closed. Unlike that channel, it lets
// one goroutine wait for many logs.
func (l *Log) Notify(w Waker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wakers == nil {
		l.wakers = make(map[Waker]struct{})
	}
	l.wakers[w] = struct{}{}
}

// StopNotify cancels Notify.
func (l *Log) StopNotify(w Waker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.wakers, w)
}

// Notifies reports whether a Waker waits for the log.
func (l *Log) Notifies() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.wakers) > 0
}

func (l *Log) notifyLocked() {
	for w := range l.wakers {
		w.Wake()
	}
	clear(l.wakers)
}
