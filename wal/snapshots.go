package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/snapshots"
)

// TrimFenced implements logservice.Retention.
func (s *Service) TrimFenced(ctx context.Context, id fragment.LogID, g fragment.Generation, before fragment.LSN) error {
	if g == 0 {
		return fmt.Errorf("%w: a fenced trim needs the generation of an exclusive writer", api.ErrInvalid)
	}
	if err := s.awaitUploaded(ctx, id, before); err != nil {
		return err
	}
	before, err := s.Values().trimPoint(ctx, id, before)
	if err != nil {
		return err
	}
	trim := fsm.NewTrim(id, before, before)
	trim.GetTrim().Generation = uint64(g)
	if _, err := s.meta.Propose(ctx, trim); err != nil {
		return snapshots.Refusal(err)
	}
	if l := s.logs.known(id); l != nil {
		l.read.Wake()
	}
	return nil
}

// Snapshots returns the calls on the snapshots of logs.
func (s *Service) Snapshots() snapshots.Service {
	return snapshots.Service{Meta: s.meta, AwaitUploaded: s.awaitSnapshotted, Info: s.Info, ValueStart: s.Values().start, Unfinished: &s.saving}
}

// awaitUploaded returns once a log's entries before an LSN are in the bucket. Errors: *api.BeyondTailError.
func (s *Service) awaitUploaded(ctx context.Context, id fragment.LogID, before fragment.LSN) error {
	if err := s.meta.Writable(); err != nil {
		return err
	}
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if err := s.reads.Reach(ctx, l.read, before); err != nil {
		return err
	}
	tail, err := l.read.Tail()
	if err != nil {
		return err
	}
	if before > tail {
		return &api.BeyondTailError{LSN: before, Tail: tail}
	}
	return s.reads.AwaitUploaded(ctx, l.read, before)
}
