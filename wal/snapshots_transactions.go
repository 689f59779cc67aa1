package wal

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// A snapshot includes the committed entries before its boundary, but their markers may lie after it. A log that ends
// before such a marker takes those entries for aborted, and so disagrees with the snapshot. Two rules prevent that:
//
//   - A snapshot is saved only when the log has those markers. Each later tail is then a safe end, which covers the
//     trash, backups, and forks at the tail.
//   - A fork at an earlier point must have the markers of its snapshots.

const (
	// markerWait is how long a snapshot waits for markers. An atomic append may be answered before it has them.
	markerWait = 5 * time.Second
	// markerPause is the pause between two looks for them.
	markerPause = 100 * time.Millisecond
)

// awaitSnapshotted is awaitUploaded, and also waits until no transaction is open among those entries.
func (s *Service) awaitSnapshotted(ctx context.Context, id fragment.LogID, before fragment.LSN) error {
	if err := s.awaitUploaded(ctx, id, before); err != nil {
		return err
	}
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if !l.hasOpenTxnBefore(before) {
		return nil
	}
	for began := time.Now(); ; {
		stable, _, err := s.Tail(ctx, id, api.Level{Linearizable: true, Stable: true})
		if err != nil || stable >= before {
			return err
		}
		if time.Since(began) >= markerWait || retry.Sleep(ctx, markerPause) != nil {
			return fmt.Errorf("%w: log %q has a transaction that is open from LSN %d on, so the state before LSN %d is not known yet: "+
				"save the state before LSN %[3]d, or read on until the transaction has ended", api.ErrUnavailable, l.name, stable, before)
		}
	}
}

// hasOpenTxnBefore reports whether a transaction that begins before lsn has no marker, as far as this node knows.
func (l *log) hasOpenTxnBefore(lsn fragment.LSN) bool { return l.read.Txns().Stable(lsn) < lsn }

// splitError refuses a fork that would get a snapshot, but not the marker of a transaction which that includes.
type splitError struct {
	log      string
	at, next fragment.LSN // the fork point, and the snapshot's boundary
	safe     fragment.LSN // the LSN after the last such marker
	time     time.Time    // of that marker
	adjacent bool         // only markers lie between at and safe
}

func (e *splitError) Error() string {
	return fmt.Sprintf("%v: the snapshot of log %q before LSN %d includes a transaction that is still open at LSN %d, and that the fork would abort: "+
		"fork it before LSN %[3]d, or at LSN %[5]d or later, which is after %s",
		api.ErrInvalid, e.log, e.next, e.at, e.safe, e.time.UTC().Format(time.RFC3339Nano))
}

func (e *splitError) Unwrap() error { return api.ErrInvalid }

// checkForkOfSnapshots returns a *splitError if a fork at an LSN would disagree with a snapshot that it gets.
func (p *forkPlanner) checkForkOfSnapshots(ctx context.Context, l *log, m *fsm.Log, at fragment.LSN) error {
	for _, x := range slices.Backward(m.Snapshots) {
		if x.Next <= at { // it includes all that the older ones do
			return p.checkForkOfSnapshot(ctx, l, m, x.Next, at)
		}
	}
	return nil
}

// checkForkOfSnapshot is checkForkOfSnapshots for the snapshot of the entries before next.
func (p *forkPlanner) checkForkOfSnapshot(ctx context.Context, l *log, m *fsm.Log, next, at fragment.LSN) error {
	if at < m.First { // the metadata refuse the fork
		return nil
	}
	if l.hasOpenTxnBefore(next) { // the log's writer has the marker
		tail, _, err := p.entries.Tail(ctx, l.id, api.Level{Linearizable: true})
		if err != nil {
			return err
		}
		if err := p.reads.AwaitUploaded(ctx, l.read, tail); err != nil {
			return err
		}
	}
	split := &splitError{log: l.name, at: at, next: next}
	nextEntry := at // the first LSN from at on that is no marker
	err := txn.Markers(ctx, p.entries.Read, l.id, at, p.markersEnd(l, m, l.read.Durable()), func(b fragment.Batch, info txn.MarkerInfo) bool {
		if b.From() == nextEntry {
			nextEntry = b.To()
		}
		if b.Commits() && b.Txn() < next {
			split.safe = b.To()
			split.time = time.UnixMicro(int64(b.Time()))
		}
		return info.Stable < next
	})
	if err != nil && !errs.Has[*api.DataLossError](err) { // a fork must be able to end before a loss
		return err
	}
	if split.safe == 0 {
		return nil
	}
	split.adjacent = split.safe <= nextEntry
	return split
}

// dropSplitSnapshots checks the snapshots that were committed between the check of a fork and its creation. It takes
// those from the fork that disagree with it, as if the fork had come first. checked is the source as it was checked.
func (p *forkPlanner) dropSplitSnapshots(ctx context.Context, checked, fork *fsm.Log) (*fsm.Log, error) {
	kept := *fork
	kept.Snapshots = nil
	for _, x := range fork.Snapshots {
		var err error
		if !slices.Contains(checked.Snapshots, x) {
			err = p.checkLateSnapshot(ctx, checked, x.Next, fork.Fork.At)
		}
		if err == nil {
			kept.Snapshots = append(kept.Snapshots, x)
			continue
		}
		if errs.Has[*splitError](err) {
			err = p.snapshots.DeleteSnapshot(ctx, fork.ID, x.Data)
		}
		if err != nil { // not wrapped: a client would take most errors for "nothing was done"
			return nil, fmt.Errorf("%w: the fork %q was created, but its snapshot %d may include a transaction that the fork has aborted: %v",
				api.ErrUncertain, fork.Name, x.Data, err)
		}
	}
	return &kept, nil
}

func (p *forkPlanner) checkLateSnapshot(ctx context.Context, source *fsm.Log, next, at fragment.LSN) error {
	l, err := p.logs.acquire(ctx, source.ID)
	if err != nil {
		return err
	}
	defer l.release()
	return p.checkForkOfSnapshot(ctx, l, source, next, at)
}
