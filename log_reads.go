package wpd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/wpd-io/wpd/wal/api"
)

// logReads is what a Log knows of the readers that were opened through it. Safe for concurrent use.
type logReads struct {
	mu sync.Mutex
	// reached has the highest position of a reader in each incarnation of the cluster. It stays
	// empty for an embedded node, which does not outlive its incarnation.
	reached   map[uint64]LSN
	restorers map[*restorer]struct{} // of the open readers
}

func newLog(c *Client, name string, id LogID) *Log {
	return &Log{client: c, name: name, id: id, reads: &logReads{}}
}

// noteReached tells the reader's Log that the program may have the entries before next.
func (r *Reader) noteReached(next LSN) {
	if r.remote == nil || r.warner.options.AsStored {
		return
	}
	incarnation := r.remote.Incarnation()
	reads := r.warner.log.reads
	reads.mu.Lock()
	defer reads.mu.Unlock()
	if reads.reached == nil {
		reads.reached = map[uint64]LSN{}
	}
	reads.reached[incarnation] = max(reads.reached[incarnation], next)
}

// checkReadsKept fails if readers of l have got entries before next that a recovery has lost since.
// next must not be beyond the tail. The handle cannot tell whether the program has discarded those
// entries, so it never forgets them.
func (l *Log) checkReadsKept(ctx context.Context, next LSN) error {
	l.reads.mu.Lock()
	reached := maps.Clone(l.reads.reached)
	l.reads.mu.Unlock()
	for incarnation, position := range reached {
		_, err := l.awaitTail(ctx, api.Level{AtLeast: min(next, position) - 1, Incarnation: incarnation})
		if isOtherHistory(err) {
			return fmt.Errorf("%w: this Log has read entries from before a recovery of the cluster; "+
				"get a new one from Client.Log, and build the state anew: %w", ErrOtherLog, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *logReads) addRestorer(x *restorer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restorers == nil {
		s.restorers = map[*restorer]struct{}{}
	}
	s.restorers[x] = struct{}{}
}

func (s *logReads) removeRestorer(x *restorer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.restorers, x)
}

// noteValueError tells the readers with Restore if a trim has kept the program from reading the value at lsn.
func (s *logReads) noteValueError(lsn LSN, err error) {
	trimmed, ok := errors.AsType[*TrimmedError](err)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for x := range s.restorers {
		x.noteTrimmedValue(lsn, trimmed)
	}
}
