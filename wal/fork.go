package wal

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/visibility"
)

// Fork implements logservice.Catalog.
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
	source, point, err := s.forks.planFork(ctx, r.Source, r.At)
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
		config.Attributes, _, err = streams.Retype(config.Attributes, r.Config.ContentType)
		if err != nil {
			return api.LogInfo{}, err
		}
		config.Attributes, err = streams.WithTTL(config.Attributes, r.Config.TTL)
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
	done, err := s.meta.Propose(ctx, command)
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
	fork, err := s.forks.dropSplitSnapshots(ctx, source, done.Log)
	if err != nil {
		return api.LogInfo{}, err
	}
	info := infoOf(fork)
	info.Tail = at
	return info, nil
}

// attachedFork returns the fork for a log's attach record. Only the first record needs it: a recovery uses it if its
// metadata is older than the log, and such a recovery finds all of the log's records.
func attachedFork(m *fsm.Log) *fragment.Fork {
	if len(m.Extents) > 1 {
		return nil
	}
	return visibility.ListedFork(m.Fork)
}
