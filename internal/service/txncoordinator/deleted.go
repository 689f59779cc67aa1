package txncoordinator

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// mayReplaceDeleted reports whether a log may be the re-created partition of a deleted participant. Such a log
// may join without an announcement: producers announce partitions by name, and so do not announce it again.
// A deleted log's name is not known, so any newer log qualifies.
func (s *Service) mayReplaceDeleted(t *transaction, log fragment.LogID) bool {
	for joined := range t.open.joined {
		if joined < log && s.shards.Deleted(joined) {
			return true
		}
	}
	return false
}

// recordDeletions writes a checkpoint if endAll has left out deleted participants. If that fails, it adds an
// error for each of them to answers, so that the delivery is repeated.
//
// Without the checkpoint, a recovery could bring such a log back without its marker. The row may have forgotten
// the decision by then, and the log's part of a committed transaction would be aborted.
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

// checkpointDeletions writes a checkpoint if a log was deleted since the last one that it wrote. So the
// deletion of a topic costs one checkpoint, however many producers the topic has.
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
