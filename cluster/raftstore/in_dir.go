package raftstore

import (
	"cmp"
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// inDir runs op, which works by path, between two calls of Options.CheckDir.
func inDir(check, op func() error) error {
	if err := check(); err != nil {
		return err
	}
	err := op()
	return cmp.Or(check(), err)
}

// inDirStore refuses all use of snapshots while their directory is unmounted, moved or replaced.
// Raft would otherwise store one on the bare mount point, and then truncate the log that it covers.
type inDirStore struct {
	store raft.SnapshotStore
	check func() error
}

// Create implements raft.SnapshotStore.
func (s inDirStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, committed uint64, t raft.Transport) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := inDir(s.check, func() (err error) {
		sink, err = s.store.Create(version, index, term, c, committed, t)
		return err
	})
	if err == nil {
		return inDirSink{sink, s.check}, nil
	}
	if sink != nil {
		err = errors.Join(err, sink.Cancel())
	}
	return nil, err
}

// List implements raft.SnapshotStore.
func (s inDirStore) List() (all []*raft.SnapshotMeta, err error) {
	err = inDir(s.check, func() (err error) {
		all, err = s.store.List()
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// Open implements raft.SnapshotStore.
func (s inDirStore) Open(id string) (meta *raft.SnapshotMeta, r io.ReadCloser, err error) {
	err = inDir(s.check, func() (err error) {
		meta, r, err = s.store.Open(id)
		return err
	})
	if err == nil {
		return meta, r, nil
	}
	if r != nil {
		err = errors.Join(err, r.Close())
	}
	return nil, nil, err
}

type inDirSink struct {
	raft.SnapshotSink
	check func() error
}

// Close implements raft.SnapshotSink. It may be called again.
func (s inDirSink) Close() error {
	if err := inDir(s.check, s.SnapshotSink.Close); err != nil {
		return errors.Join(err, s.Cancel()) // it does nothing if Close has run
	}
	return nil
}
