package reading

import "sync"

// KeepFollowing counts a Waker as a reader that waits at the tail of another node's log, until stop is
// called. So a broken feed is opened again, and the bucket is read meanwhile. It must follow Load.
func (l *Log) KeepFollowing() (stop func()) {
	f := l.following()
	if f == nil {
		return func() {}
	}
	return sync.OnceFunc(f.enterAtTail(l))
}
