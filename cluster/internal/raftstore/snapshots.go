package raftstore

import (
	"errors"
	"io"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// snapshotStore keeps raft's snapshots in files. Raft's own store syncs the two files
// of a snapshot and the directory that the snapshot is in, but not the snapshot,
// which is a directory as well and has the names of the two. Without them it is lost,
// and the beginning of the raft log with it. Nor has raft a checksum for a snapshot's
// description, which names the members: so each has a file of sums, too.
type snapshotStore struct {
	raft.SnapshotStore
	dir     string       // of all snapshots
	unsure  *atomic.Bool // set if something could not be written
	syncDir func(string) error
}

// Create implements raft.SnapshotStore.
func (s snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, committed uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, committed, t)
	if noteFailure(s.unsure, err) != nil {
		return nil, err
	}
	// Both files are there, though empty, and the snapshot has no final name yet.
	if err := noteFailure(s.unsure, s.syncDir(filepath.Join(s.dir, sink.ID()+".tmp"))); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return snapshotSink{sink, filepath.Join(s.dir, sink.ID()), s.unsure, s.syncDir}, nil
}

// Open implements raft.SnapshotStore. It opens none that has changed.
func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := checkSums(filepath.Join(s.dir, id)); err != nil {
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

type snapshotSink struct {
	raft.SnapshotSink
	dir     string // of the snapshot, once it is whole
	unsure  *atomic.Bool
	syncDir func(string) error
}

// Close implements raft.SnapshotSink. It may be called again.
func (s snapshotSink) Close() error {
	if err := noteFailure(s.unsure, s.SnapshotSink.Close()); err != nil {
		return err
	}
	return noteFailure(s.unsure, noteSums(s.dir, false, s.syncDir))
}
