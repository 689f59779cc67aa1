package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/streams"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

var _ api.Forks = (*Service)(nil)

// Fork implements api.Forks.
func (s *Service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	info, err := s.fork(ctx, r, r.Config != nil && r.Config.Encrypt, func(*fsm.LogConfig) {})
	if split, ok := errors.AsType[*splitError](err); ok && split.adjacent {
		r.At = split.safe // that adds only markers
		return s.Fork(ctx, r)
	}
	return info, err
}

// fork implements Fork. edit makes the final changes to the new log's configuration.
func (s *Service) fork(ctx context.Context, r api.ForkRequest, encrypt bool, edit func(*fsm.LogConfig)) (api.LogInfo, error) {
	if err := s.meta.Writable(); err != nil {
		return api.LogInfo{}, err
	}
	if err := fsm.CheckName(r.Name); err != nil {
		return api.LogInfo{}, metadata.Refusal(err)
	}
	s.meta.CatchUp(ctx) // the configuration may have been changed through another node
	source, point, err := s.planFork(ctx, r.Source, r.At)
	if err != nil {
		return api.LogInfo{}, err
	}
	at := fragment.LSN(point.GetAt())
	config := source.Config
	if r.Config != nil {
		if config, err = s.configOf(*r.Config); err != nil {
			return api.LogInfo{}, err
		}
	}
	config.Attributes = streams.Inherited(source.Config.Attributes)
	if r.Config != nil {
		var retyped bool
		if config.Attributes, retyped, err = streams.Retype(config.Attributes, r.Config.ContentType); retyped && err == nil {
			s.meta.View(func(st *fsm.State) { err = metadata.Refusal(st.Require(fsm.LevelRetype)) })
		}
		if err != nil {
			return api.LogInfo{}, err
		}
	}
	edit(&config)
	create := fsm.NewCreateLog(r.Name, config, fragment.Micros(time.Now().UnixMicro())).GetCreateLog()
	create.Creator = auth.From(ctx).Creator()
	point.Create = create
	command := &fsmpb.Command{Command: &fsmpb.Command_ForkLog{ForkLog: point}}
	if _, err := s.keys.Assign(ctx, command, encrypt || !source.Config.Key.IsZero(), false); err != nil {
		return api.LogInfo{}, err
	}
	done, err := s.meta.ProposeAtLevel(ctx, command)
	if errs.Has[*fsm.StaleError](err) { // the source was cleaned meanwhile
		return s.fork(ctx, r, encrypt, edit)
	}
	if outside, ok := errors.AsType[*fsm.RangeError](err); ok {
		switch {
		case outside.Value >= outside.From:
			return api.LogInfo{}, &api.BeyondTailError{LSN: at, Tail: fragment.LSN(outside.To - 1)}
		case r.At == 0: // the source has grown and was trimmed meanwhile
			return s.fork(ctx, r, encrypt, edit)
		}
		if m, err := s.meta.Log(source.ID); err == nil && m.Base.Holds(at) {
			return api.LogInfo{}, errForkInCleanedPart(m, at, m.First)
		}
		return api.LogInfo{}, &api.TrimmedError{LSN: at, First: fragment.LSN(outside.From)}
	}
	if err != nil {
		return api.LogInfo{}, metadata.Refusal(err)
	}
	fork, err := s.dropSplitSnapshots(ctx, source, done.Log)
	if err != nil {
		return api.LogInfo{}, err
	}
	info := infoOf(fork)
	info.Tail = at
	return info, nil
}

// planFork checks a fork of a log at an LSN, or at its tail for 0. It returns the log, and the command without its Create.
func (s *Service) planFork(ctx context.Context, id fragment.LogID, at fragment.LSN) (*fsm.Log, *fsmpb.ForkLog, error) {
	l, err := s.logs.find(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	// The base is read before the tail, so that the markers of all its entries lie before that.
	source, err := s.meta.Log(id)
	if err != nil {
		return nil, nil, err
	}
	at, last, err := s.forkPoint(ctx, l, at)
	if err == nil {
		err = cmp.Or(checkForkDepth(source, at), checkForkOfImport(l, source, at), s.checkForkOfCleaned(ctx, l, source, at))
	}
	if err == nil {
		err = s.checkForkOfSnapshots(ctx, l, source, at)
	}
	if err != nil {
		return nil, nil, err
	}
	point := fsm.NewForkLog(nil, id, at, last).GetForkLog()
	if s.reads.MaySkip(l.read, source) {
		point.Base = new(uint64(source.Base.ID()))
	}
	return source, point, nil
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

// forkPoint returns the LSN to fork at, once all entries before it are in the bucket, and an upper bound of their times.
func (s *Service) forkPoint(ctx context.Context, l *log, at fragment.LSN) (_ fragment.LSN, last fragment.Micros, err error) {
	if err := s.reads.Reach(ctx, l.read, at); err != nil {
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
	if err := s.reads.AwaitUploaded(ctx, l.read, at); err != nil || at == 1 {
		return at, 0, err
	}
	rows, err := s.Rows(ctx, l.id, at-1, 1)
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

// DeletedSource reports whether a deleted log of that name still has forks, or forks of
// forks, as far as this node knows.
func (s *Service) DeletedSource(name string) (found bool) {
	s.meta.View(func(st *fsm.State) { found = st.DeletedSource(name) })
	return found
}

// attachedFork returns the fork for a log's attach record. Only the first record needs it: a recovery uses it if its
// metadata is older than the log, and such a recovery finds all of the log's records.
func attachedFork(m *fsm.Log) *fragment.Fork {
	if len(m.Extents) > 1 {
		return nil
	}
	return m.Fork
}
