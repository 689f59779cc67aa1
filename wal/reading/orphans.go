package reading

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// A coordinator that ends leaves orphans: atomic appends that nothing will commit, and decisions without markers.
// Its successor ends them within seconds, but a replay right after a start would stop at the first one.

// orphansWait outlasts a take-over. Afterwards reads stop at the open transaction, so they work without a majority too.
const orphansWait = 10 * time.Second

// orphanCheck is one attempt to end the orphans of a log. All its readers share it.
type orphanCheck struct {
	changes uint64 // see coordinatorChanges
	done    chan struct{}
}

// SetSettle gives the service its way to the coordinators.
func (s *Service) SetSettle(settle txn.Settle) { s.settle.Store(&settle) }

// coordinatorChanges returns a number that grows whenever a shard of transactions gets or loses its writer.
func coordinatorChanges(m *fsm.State) (n uint64) {
	for shard := range m.Logs(fsm.TransactionLogsPrefix) {
		last, _ := shard.Last()
		n += 2 * uint64(last.Attachment)
		if _, written := m.Owner(shard.ID); !written {
			n++
		}
	}
	return n
}

// AwaitOrphans waits for the markers of a loaded log's orphans. It asks the coordinators only if a transaction is open,
// and only once until they change.
func (s *Service) AwaitOrphans(ctx context.Context, l *Log) error {
	settle := s.settle.Load()
	if settle == nil || len(l.Txns().AllOpen()) == 0 {
		return nil
	}
	var changes uint64
	s.meta.View(func(m *fsm.State) { changes = coordinatorChanges(m) })
	l.mu.Lock()
	due := l.orphans == nil || l.orphans.changes != changes
	if due {
		l.orphans = &orphanCheck{changes: changes, done: make(chan struct{})}
	}
	check := l.orphans
	l.mu.Unlock()
	if due && !s.tasks.Go(func() { s.endOrphans(l, *settle, check) }) {
		close(check.done)
		return api.ErrClosed
	}
	select {
	case <-check.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: ask about the open transactions of log %q: %w", api.ErrUnavailable, l.name, ctx.Err())
	}
}

func (s *Service) endOrphans(l *Log, settle txn.Settle, check *orphanCheck) {
	defer close(check.done)
	ctx, cancel := context.WithTimeout(s.tasks.Context(), orphansWait)
	defer cancel()
	err := settle(ctx, l.id)
	if err == nil { // another node may have written the markers
		_, _, err = s.Tail(ctx, l, api.Level{Linearizable: true})
	}
	if err != nil && !s.tasks.Closed() {
		s.meta.Logger.Warn("cannot ask about a log's open transactions; reads stop at the first", "log", l.name, "err", err)
	}
}
