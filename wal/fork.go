package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Forks = (*Service)(nil)

// Fork implements api.Forks.
func (s *Service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	return s.fork(ctx, r, func(*fsm.LogConfig) {})
}

// fork is Fork. edit has the last word on the new log's configuration.
func (s *Service) fork(ctx context.Context, r api.ForkRequest, edit func(*fsm.LogConfig)) (api.LogInfo, error) {
	if err := fsm.CheckName(r.Name); err != nil {
		return api.LogInfo{}, refusal(err)
	}
	l, err := s.log(ctx, r.Source)
	if err != nil {
		return api.LogInfo{}, err
	}
	at, last, err := s.forkPoint(ctx, l, r.At)
	if err != nil {
		return api.LogInfo{}, err
	}
	s.catchUp(ctx) // the configuration may have been changed through another node
	source, err := s.meta(l.id)
	if err != nil {
		return api.LogInfo{}, err
	}
	if err := checkForkDepth(source, at); err != nil {
		return api.LogInfo{}, err
	}
	config := source.Config
	if r.Config != nil {
		if config, err = configOf(*r.Config); err != nil {
			return api.LogInfo{}, err
		}
	}
	config.Attributes = streams.Inherited(source.Config.Attributes)
	edit(&config)
	create := fsm.NewCreateLog(r.Name, config, fragment.Micros(time.Now().UnixMicro())).GetCreateLog()
	create.Creator = auth.From(ctx).Creator()
	done, err := s.proposeAtLevel(ctx, fsm.NewForkLog(create, l.id, at, last))
	if outside, ok := errors.AsType[*fsm.RangeError](err); ok {
		switch {
		case outside.Value >= outside.From:
			return api.LogInfo{}, &api.BeyondTailError{LSN: at, Tail: fragment.LSN(outside.To - 1)}
		case r.At == 0: // the source has grown and was trimmed meanwhile
			return s.fork(ctx, r, edit)
		}
		return api.LogInfo{}, &api.TrimmedError{LSN: at, First: fragment.LSN(outside.From)}
	}
	if err != nil {
		return api.LogInfo{}, refusal(err)
	}
	info := infoOf(done.Log)
	info.Tail = at
	return info, nil
}

// forkPoint returns the LSN to fork at, once all entries before it are in the bucket, and a time
// that none of those is later than.
func (s *Service) forkPoint(ctx context.Context, l *log, at fragment.LSN) (_ fragment.LSN, last fragment.Micros, err error) {
	if err := s.reach(ctx, l, at); err != nil {
		return 0, 0, err
	}
	tail, err := l.tail()
	if err != nil {
		return 0, 0, err
	}
	if at = cmp.Or(at, tail); at > tail {
		return 0, 0, &api.BeyondTailError{LSN: at, Tail: tail}
	}
	// Entries that rest on journals alone may be lost, and their LSNs be skipped.
	if err := s.awaitUploaded(ctx, l, at); err != nil || at == 1 {
		return at, 0, err
	}
	rows, err := s.Rows(ctx, l.id, at-1, 1)
	switch {
	case typed[*api.TrimmedError](err): // nothing is shared, or the fork will be refused
		return at, 0, nil
	case err != nil:
		return 0, 0, err
	case len(rows) == 0:
		return 0, 0, fmt.Errorf("%w: LSN %d of log %q is durable, but not to be found yet", api.ErrUnavailable, at-1, l.name)
	case rows[0].Lost:
		return at, fragment.Micros(time.Now().UnixMicro()), nil
	}
	return at, rows[0].TimeMax, nil
}

// DeletedSource reports whether a deleted log of that name still has forks, or forks of
// forks, as far as this node knows.
func (s *Service) DeletedSource(name string) (found bool) {
	s.cfg.Meta.View(func(st *fsm.State) { found = st.DeletedSource(name) })
	return found
}

// sharedRows is rows for an LSN in a shared extent. A row that reaches beyond the extent is cut
// short, and its length is reduced in proportion.
func (s *Service) sharedRows(ctx context.Context, l *log, x fragment.SharedExtent, lsn fragment.LSN, most int) (place, []fragment.Row, error) {
	at := place{stay: segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}, to: x.End, fork: l.id}
	rows, err := s.rowsAt(ctx, &at, x.Epoch, lsn, most)
	if len(rows) == 0 || rows[0].Lost {
		if err := s.unlessTrimmed(l, lsn); err != nil {
			return place{}, nil, err
		}
	}
	switch {
	case err != nil:
		return place{}, nil, unserved(err, "look up LSN %d of log %d", lsn, l.id)
	case len(rows) == 0 && at.view.Sealed == nil:
		return at, nil, nil // the chain's writer may not know yet that its create has succeeded
	case len(rows) == 0:
		return at, []fragment.Row{{First: lsn, Count: uint64(x.End - lsn), Lost: true}}, nil
	}
	rows = slices.DeleteFunc(slices.Clone(rows), func(r fragment.Row) bool { return r.First >= x.End })
	if last := &rows[len(rows)-1]; last.End() > x.End {
		at.whole = *last
		last.Count = uint64(x.End - last.First)
		last.Length = uint32(uint64(last.Length) * last.Count / at.whole.Count)
	}
	return at, rows, nil
}

// stored returns a row as its index has it.
func (at place) stored(row fragment.Row) fragment.Row {
	if at.whole.Count > 0 && at.whole.First == row.First {
		return at.whole
	}
	return row
}

// forFork returns what belongs to the reading fork of a slice of a shared extent. Clients
// check that a batch is of the log that they read, so the batches are copied and stamped anew.
func (at place) forFork(slice segment.Slice) (own segment.Slice) {
	if at.fork == 0 {
		return slice
	}
	for _, b := range slice.Batches {
		if b.From() < at.to {
			own.Batches = append(own.Batches, b.CopyFor(at.stay.Log, at.fork))
		}
	}
	for _, d := range slice.Damage {
		if d.To = min(d.To, at.to); d.From < d.To {
			own.Damage = append(own.Damage, d)
		}
	}
	return own
}

// sharedBytes adds up the rows of a fork's shared extents.
func (s *Service) sharedBytes(ctx context.Context, l *log, m *fsm.Log) (bytes uint64, err error) {
	for lsn := m.First; lsn < m.Fork.Start(); {
		_, rows, err := s.rows(ctx, l, lsn, 1<<20)
		if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
			bytes, lsn = 0, trimmed.First
			continue
		}
		if err != nil || len(rows) == 0 {
			return bytes, err
		}
		for _, r := range rows {
			bytes, lsn = bytes+uint64(r.Length), r.End()
		}
	}
	return bytes, nil
}

// attachedFork returns the fork for a log's attach record. Only the first record has it: it is
// for a recovery whose metadata are older than the log, which finds all of the log's records.
func attachedFork(m *fsm.Log) *fragment.Fork {
	if len(m.Extents) > 1 {
		return nil
	}
	return m.Fork
}
