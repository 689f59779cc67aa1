package wal

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/reading"
	"github.com/wpd-io/wpd/wal/snapshots"
	"github.com/wpd-io/wpd/wal/txn"
)

// forkPlanner decides where a log may be forked, and which snapshots the fork keeps. Forks of logs and of topics
// both use it. It only reads the source, so it works at any node.
type forkPlanner struct {
	meta      *metadata.Client
	logs      *logTable
	reads     *reading.Service
	entries   entryReader
	snapshots snapshots.Service
}

// entryReader is the part of Service that reads a log by its id.
type entryReader interface {
	Read(context.Context, api.ReadRequest) (api.Stream, error)
	Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error)
	Rows(ctx context.Context, id fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
}

// planFork checks a fork of a log at an LSN, or at its tail for 0. It returns the log, and the command without its Create.
func (p *forkPlanner) planFork(ctx context.Context, id fragment.LogID, at fragment.LSN) (*fsm.Log, *fsmpb.ForkLog, error) {
	l, err := p.logs.acquire(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	defer l.release()
	// The base is read before the tail, so that the markers of all its entries lie before that.
	source, err := p.meta.Log(id)
	if err != nil {
		return nil, nil, err
	}
	at, last, err := p.forkPoint(ctx, l, at)
	if err == nil {
		err = cmp.Or(checkForkDepth(source, at), checkForkOfImport(l, source, at), p.checkForkOfCleaned(ctx, l, source, at))
	}
	if err == nil {
		err = p.checkForkOfSnapshots(ctx, l, source, at)
	}
	if err != nil {
		return nil, nil, err
	}
	point := fsm.NewForkLog(nil, id, at, last).GetForkLog()
	if p.reads.MaySkip(l.read, source) {
		point.Base = new(uint64(source.Base.ID()))
	}
	return source, point, nil
}

// forkPoint returns the LSN to fork at, once all entries before it are in the bucket, and an upper bound of their times.
func (p *forkPlanner) forkPoint(ctx context.Context, l *log, at fragment.LSN) (_ fragment.LSN, last fragment.Micros, err error) {
	if err := p.reads.Reach(ctx, l.read, at); err != nil {
		return 0, 0, err
	}
	tail, err := l.read.Tail()
	if err != nil {
		return 0, 0, err
	}
	if at = cmp.Or(at, tail); at > tail {
		return 0, 0, &api.BeyondTailError{LSN: at, Tail: tail}
	}
	// Entries that are only in journals may still be lost, and their LSNs skipped.
	if err := p.reads.AwaitUploaded(ctx, l.read, at); err != nil || at == 1 {
		return at, 0, err
	}
	rows, err := p.entries.Rows(ctx, l.id, at-1, 1)
	switch {
	case errs.Has[*api.TrimmedError](err): // nothing is shared, or the fork will be refused
		return at, 0, nil
	case err != nil:
		return 0, 0, err
	case len(rows) == 0:
		return 0, 0, fmt.Errorf("%w: LSN %d of log %q is durable, but this node cannot locate it yet", api.ErrUnavailable, at-1, l.name)
	case rows[0].Lost:
		return at, fragment.Micros(time.Now().UnixMicro()), nil
	}
	return at, rows[0].TimeMax, nil
}

func errForkInCleanedPart(m *fsm.Log, at, cleanedTo fragment.LSN) error {
	return fmt.Errorf("%w: log %q is compacted by key, and no longer has its state as of LSN %d: fork it at LSN %d or later",
		api.ErrInvalid, m.Name, at, cleanedTo)
}

// checkForkOfImport refuses a fork point inside the part that was cleaned in the source of an import. The metadata
// cannot: an import that is still inside that part may be forked at its tail, which they do not know.
func checkForkOfImport(l *log, m *fsm.Log, at fragment.LSN) error {
	cleanedTo := m.CleanedPart().To
	if m.Import == nil || at < m.Start() || at >= cleanedTo {
		return nil
	}
	tail, err := l.read.Tail()
	if err != nil || at >= tail {
		return err
	}
	return errForkInCleanedPart(m, at, min(cleanedTo, tail))
}

// checkForkOfCleaned refuses a fork point before the marker of a transaction that begins in the cleaned part.
// The fork would have the cleaned entries, and take the others for aborted.
func (p *forkPlanner) checkForkOfCleaned(ctx context.Context, l *log, m *fsm.Log, at fragment.LSN) error {
	if m.Base == nil || at < m.First {
		return nil
	}
	safe, after := at, time.Time{}
	err := txn.Markers(ctx, p.entries.Read, l.id, at, p.markersEnd(l, m, l.read.Durable()), func(b fragment.Batch, info txn.MarkerInfo) bool {
		if b.Commits() && b.Txn() < m.First {
			safe, after = b.To(), time.UnixMicro(int64(b.Time()))
		}
		return info.Stable < m.First
	})
	if err != nil && !errs.Has[*api.DataLossError](err) { // a fork must be able to end before a loss
		return err
	} else if safe > at {
		return fmt.Errorf("%w: log %q is compacted by key, and has cleaned a transaction that was open at LSN %d: fork it at LSN %d or later, which is after %s",
			api.ErrInvalid, l.name, at, safe, after.UTC().Format(time.RFC3339Nano))
	}
	return nil
}

// markersEnd returns an LSN from which on a log has no marker up to a durable tail; 0 if it has had no transaction.
func (p *forkPlanner) markersEnd(l *log, m *fsm.Log, tail fragment.LSN) fragment.LSN {
	if state := l.read.Txns(); state != nil {
		return min(state.Version, tail)
	} else if p.reads.MaySkip(l.read, m) {
		return m.Fork.Start()
	}
	return 0
}
