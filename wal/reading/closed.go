package reading

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// PublishClosed tells readers that the log takes no entries from end on. The close must be durable.
func (l *Log) PublishClosed(end fragment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if end > l.end {
		l.end = end
		l.wakeLocked()
	}
}

// PublishState calls PublishClosed if a durable state of the log says that it is closed.
func (l *Log) PublishState(s fragment.LogState) {
	if s.Stream != nil && s.Stream.Closed != 0 {
		l.PublishClosed(s.End)
	}
}

// endsBy reports whether the log is closed, and has no entry at lsn or later.
func (l *Log) endsBy(lsn fragment.LSN) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end != 0 && lsn >= max(l.end, l.durable)
}

// closed is the callback with which the chain reports that a log was closed.
func (f *follow) closed(id fragment.LogID, end fragment.LSN) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.logs[id]; l != nil {
		l.PublishClosed(end)
	}
}

func (st *stream) errClosed() error {
	return fmt.Errorf("%w: %q ends before LSN %d", api.ErrLogClosed, st.l.name, st.next)
}
