package server

import "time"

// A batch that comes in parts gets all its memory on its client's word, and who waits for
// that memory fills the backlog. So connections of which a call was evicted within doubtFor
// have only doubtedBatches of them at a time, all together, and are not let wait for more.
const (
	doubtFor       = 10 * time.Second
	doubtedBatches = 2
)

// doubt notes that a call was evicted, and ends those that are in the middle of a batch:
// the connection is about to be paused, so they would keep their memory and not go on.
func (c *conn) doubt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.doubted = time.Now().Add(doubtFor)
	for _, x := range c.calls {
		if x.halfway.Load() {
			x.cancel(errEvicted)
		}
	}
}

func (c *conn) isDoubted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.doubted)
}
