package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// superseded reports whether the Raft log has entries up to a snapshot's index but lacks the
// snapshot's last entry. Those entries must be discarded (Ongaro and Ousterhout, "In Search of
// an Understandable Consensus Algorithm", figure 13). The Raft library keeps them when it
// installs the snapshot, although some may never have been committed, and would later send
// them to other members. See docs/internals/decisions/012.
func superseded(logs raft.LogStore, index, term uint64) (bool, error) {
	first, err := logs.FirstIndex()
	if err != nil || first == 0 || first > index {
		return false, err
	}
	var entry raft.Log
	if err = logs.GetLog(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
		return true, nil
	}
	return err == nil && entry.Term != term, err
}

// supersedingStore keeps snapshots, and deletes from the raft log what each supersedes.
type supersedingStore struct {
	raft.SnapshotStore
	logs    raft.LogStore
	covered func(index uint64)
}

// Superseding wraps snaps so that each new snapshot deletes from logs the entries
// that it supersedes. It first does so for the newest existing snapshot. It calls
// covered with the index of each of these snapshots.
func Superseding(snaps raft.SnapshotStore, logs raft.LogStore, covered func(index uint64)) (raft.SnapshotStore, error) {
	s := supersedingStore{snaps, logs, covered}
	return s, s.resume()
}

// resume repeats supersede for the newest snapshot, in case a crash interrupted it.
func (s supersedingStore) resume() error {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return err
	}
	return s.supersede(all[0].Index, all[0].Term)
}

// supersede deletes the entries that a durable snapshot supersedes. Later entries stay: Raft
// has cached their last index, and replaces those that conflict with the leader's.
func (s supersedingStore) supersede(index, term uint64) error {
	stale, err := superseded(s.logs, index, term)
	if stale {
		err = s.logs.DeleteRange(1, index)
	}
	if err != nil {
		return fmt.Errorf("fit the raft log to the snapshot at %d: %w", index, err)
	}
	s.covered(index)
	return nil
}

// Create implements raft.SnapshotStore.
func (s supersedingStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, committed uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, committed, t)
	if err != nil {
		return nil, err
	}
	return supersedingSink{sink, s, index, term}, nil
}

type supersedingSink struct {
	raft.SnapshotSink
	store       supersedingStore
	index, term uint64
}

// Close implements raft.SnapshotSink. It may be called again.
func (s supersedingSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	return s.store.supersede(s.index, s.term)
}
