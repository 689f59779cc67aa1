package coordinator

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// mayReplaceDeleted reports whether a log is newer than a deleted participant of the open transaction. A producer announces
// partitions by name, so it does not announce those of a re-created topic again. A deleted log's name is not known.
func (s *Service) mayReplaceDeleted(t *transaction, log fragment.LogID) bool {
	for joined := range t.open.joined {
		if joined < log && s.shards.Deleted(joined) {
			return true
		}
	}
	return false
}

// recordDeletions gets the deletion of the participants that endAll has left out into the bucket, and fails them if it
// cannot. A row forgets a delivered decision. So a recovery from an earlier checkpoint would revive such a log
// without its marker, and abort its part of a commit.
func (s *Service) recordDeletions(ctx context.Context, logs []fragment.LogID, answers map[fragment.LogID]endAnswer) {
	if len(answers) == len(logs) {
		return
	}
	err := s.checkpointDeletions(ctx)
	if err == nil {
		return
	}
	for _, log := range logs {
		if _, exists := answers[log]; !exists {
			answers[log] = endAnswer{err: fmt.Errorf("write a checkpoint of its deletion: %w", err)}
		}
	}
}

// checkpointDeletions writes a checkpoint unless no log was deleted since its last one. So one serves all producers of a topic.
func (s *Service) checkpointDeletions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	if err := s.shards.Confirm(ctx); err != nil { // another node may have reported the deletion
		return err
	}
	var deleted uint64
	s.cfg.Meta.View(func(m *fsm.State) { deleted = uint64(m.HighestLog()) - uint64(m.LogCount()) })
	if err := s.checkpointing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.checkpointing.Release(1)
	if deleted <= s.deletionsRecorded {
		return nil
	}
	if err := s.cfg.Checkpoint(ctx); err != nil {
		return err
	}
	s.deletionsRecorded = deleted
	return nil
}
