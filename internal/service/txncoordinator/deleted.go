package txncoordinator

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/txn"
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

// addDeletedParticipants is for a transaction of an earlier term, whose probe could not ask the deleted participants.
func (c *coordinator) addDeletedParticipants(t *transaction) {
	for _, log := range t.row.participants {
		if c.service.shards.Deleted(log) {
			c.addParticipant(t, log, now())
		}
	}
}

// recordDeletions gives a commit to the trash and writes a checkpoint, if endAll has left out deleted participants.
// If that fails, it adds an error for each of them to answers, so that the delivery is repeated.
//
// Without the checkpoint, a recovery could bring such a log back without its marker. The row may have forgotten
// the decision by then, and the log's part of a committed transaction would be aborted.
func (s *Service) recordDeletions(ctx context.Context, d txn.Decision, logs []fragment.LogID, answers map[fragment.LogID]endAnswer) {
	if len(answers) == len(logs) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	err := s.shards.Confirm(ctx) // another node may have reported the deletion
	if err == nil && d.Commit {
		err = s.commitInTrash(ctx, d, logs)
	}
	if err == nil {
		err = s.checkpointDeletions(ctx)
	}
	if err == nil {
		return
	}
	for _, log := range logs {
		if _, exists := answers[log]; !exists {
			answers[log] = endAnswer{err: fmt.Errorf("record its deletion: %w", err)}
		}
	}
}

// commitInTrash stores a commit with the items of those logs that are deleted, so that a restore can complete it.
func (s *Service) commitInTrash(ctx context.Context, d txn.Decision, logs []fragment.LogID) error {
	var items []fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for _, log := range logs {
			for item, p := range m.TrashSharing(log) {
				isDeletion := item.Reason == fsm.TrashDeleted && item.Logs[p].ID == log
				if isDeletion && !item.HasCommit(d.Producer, d.Serial, m.HighestLog()+1) {
					items = append(items, item.ID)
				}
			}
		}
	})
	if len(items) == 0 {
		return nil
	}
	if _, err := s.cfg.Meta.Propose(ctx, fsm.NewCommitInTrash(union(items), d.Producer, d.Serial)); err != nil {
		return fmt.Errorf("keep the commit in the trash: %w", err)
	}
	return nil
}

// checkpointDeletions writes a checkpoint if a log was deleted since the last one that it wrote. So the
// deletion of a topic costs one checkpoint, however many producers the topic has.
func (s *Service) checkpointDeletions(ctx context.Context) error {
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
