package raftstore

import (
	"errors"
	"io"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// snapshotStore adds two things to Raft's file snapshot store. The first is a sync of each
// snapshot's own directory. Raft syncs only the two files in it and its parent, so a power
// loss could lose the snapshot after the log before it was deleted. The second is a checksum
// file, because Raft has no checksum for the snapshot's description, which lists the members.
type snapshotStore struct {
	raft.SnapshotStore
	dir         string       // the parent of all snapshots
	writeFailed *atomic.Bool // set once a write has failed
	syncDir     func(string) error
}

// Create implements raft.SnapshotStore.
func (s snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, committed uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, committed, t)
	if noteFailure(s.writeFailed, err) != nil {
		return nil, err
	}
	// Both files already exist, though empty, and the directory still has its temporary name.
	temporary := filepath.Join(s.dir, sink.ID()+".tmp")
	localdisk.InheritOwnerAll(temporary)
	if err := noteFailure(s.writeFailed, s.syncDir(temporary)); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return snapshotSink{sink, filepath.Join(s.dir, sink.ID()), s.writeFailed, s.syncDir}, nil
}

// Open implements raft.SnapshotStore. It refuses a snapshot whose files do not match their
// checksums.
func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := checkSums(filepath.Join(s.dir, id)); err != nil {
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

type snapshotSink struct {
	raft.SnapshotSink
	dir         string // the snapshot's final directory
	writeFailed *atomic.Bool
	syncDir     func(string) error
}

// Close implements raft.SnapshotSink. It may be called again.
func (s snapshotSink) Close() error {
	if err := noteFailure(s.writeFailed, s.SnapshotSink.Close()); err != nil {
		return err
	}
	return noteFailure(s.writeFailed, writeSums(s.dir, false, s.syncDir))
}
