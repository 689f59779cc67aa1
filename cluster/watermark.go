package cluster

import (
	"sync"

	"github.com/wpd-io/wpd/internal/base/waits"
)

// watermark is an index that only rises, and can be waited for.
type watermark struct {
	mu     sync.Mutex
	index  uint64
	raised waits.Signal
}

func (w *watermark) raise(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if index <= w.index {
		return
	}
	w.index = index
	w.raised.Fire()
}

// load returns the index, and a channel that is closed when it next rises.
func (w *watermark) load() (index uint64, raised <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.index, w.raised.Wait()
}
