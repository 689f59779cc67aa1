package wal

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
)

// checkForkDepth refuses a fork of source at an LSN if it would be too deep. The depth at a
// given LSN only falls, so the answer holds until the fork is committed.
func checkForkDepth(source *fsm.Log, at fragment.LSN) error {
	depth := metadata.ForkDepth(source, at)
	if depth <= metadata.ForkDepthMax {
		return nil
	}
	return &api.LimitError{What: "depth of the fork (logs whose entries it would share)", Limit: metadata.ForkDepthMax, Value: uint64(depth)}
}

// atDepthLimit reports whether a log shares entries of so many logs that it may take no first entry of its own.
func atDepthLimit(m *fsm.Log) bool {
	return len(m.Shared()) >= metadata.RestoreDepthMax && metadata.Depth(m) >= metadata.RestoreDepthMax
}

// checkDepth refuses the first entries of a log that is atDepthLimit. Later ones add nothing to the depth of its
// restore. The log must be attached. The error is no *api.LimitError, which Kafka producers take for a batch too large.
func (s *Service) checkDepth(w *write) error {
	l := w.log
	if !l.deep || w.entries == 0 || w.endsTxn {
		return nil
	}
	m, err := s.meta.Log(l.id)
	if err != nil || !atDepthLimit(m) { // it may have been trimmed
		return err
	}
	l.mu.Lock()
	hasOwn := l.assigned > m.Fork.At
	l.mu.Unlock()
	if hasOwn {
		return nil
	}
	return fmt.Errorf("%w: log %q shares entries of %d earlier logs, and takes no new ones at %d or more: trim its oldest entries, or copy it into a new log",
		api.ErrInvalid, m.Name, metadata.Depth(m), metadata.RestoreDepthMax)
}
