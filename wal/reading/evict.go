package reading

import (
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
)

// ErrEvicted ends background work that outlived the calls about a log, and finds the log evicted. No call gets it, because a
// call holds its log.
var ErrEvicted = fmt.Errorf("%w: the log was evicted from this node's memory", api.ErrUnavailable)

// Hold keeps a log from being evicted until Release. The caller holds it already, or has the lock under which it would be evicted.
func (l *Log) Hold() { l.holds.Add(1) }

// Release ends a Hold.
func (l *Log) Release() { l.holds.Add(-1) }

// Held reports whether a call, a stream or a watcher uses the log.
func (l *Log) Held() bool { return l.holds.Load() != 0 }

// SetEvicted says that the node has dropped the log, and makes a new Log at its next use.
func (l *Log) SetEvicted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.evicted = true
	l.chain = nil
	l.wakeLocked()
}

func (l *Log) isEvicted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.evicted
}
