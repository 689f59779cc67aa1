package raftstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// snapshotsKept is how many snapshots stay on disk. If the newest is damaged, Open fails,
// because the log was truncated up to it. The older one is kept for a manual repair.
const snapshotsKept = 2

// boltLockTimeout bounds the wait for bbolt's own file lock. It matters only where the data
// directory's LOCK file does not work.
const boltLockTimeout = 200 * time.Millisecond

// Stores holds Raft's log, stable store and snapshots.
type Stores struct {
	dir       string // of raft's files; empty: in memory
	options   Options
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Close     func() error // writes no checksum file, like a crash; see CloseClean

	// writeFailed is set once a write has failed. The files' readable content may then differ
	// from what is durable, so CloseClean must not record checksums of it.
	writeFailed *atomic.Bool
}

// InMemory returns empty stores that keep nothing on disk.
func InMemory() *Stores {
	s := raft.NewInmemStore()
	return &Stores{
		Logs: s, Stable: s, Snapshots: raft.NewInmemSnapshotStore(), Close: func() error { return nil }, writeFailed: new(atomic.Bool),
	}
}

// Options configures Open.
type Options struct {
	NoSync bool // skip the syncs of the log and the stable store
	Logger hclog.Logger
	// CheckCommand reports damage in the data of a command entry.
	CheckCommand func(data []byte) error
	// SyncDir makes the names in a directory durable. Its errors are passed on.
	SyncDir func(dir string) error
	// CheckDir returns an error while the directory's path does not lead to the directory that was
	// opened. Raft reaches its snapshots by their paths. It may be nil.
	CheckDir func() error
}

// ErrLocked means that another process has the stores open.
var ErrLocked = errors.New("raft's store is locked")

// OpenError means that Open could not use a directory.
type OpenError struct {
	Reason string // completes a sentence whose subject is the directory
	Err    error
}

func (e *OpenError) Error() string { return fmt.Sprintf("raft's directory %s: %v", e.Reason, e.Err) }
func (e *OpenError) Unwrap() error { return e.Err }

const advice = `replace or recover the node: see "Damaged Raft files" in docs/operations/troubleshooting.md`

// damaged returns the error for files that could be read, but are wrong.
func damaged(err error) *OpenError {
	return &OpenError{Reason: "has damaged raft files", Err: fmt.Errorf("%w; %s", err, advice)}
}

// Open opens the stores in an existing directory and reads all of them once, so
// that damage is an error here and not a panic in raft's goroutines. It returns
// ErrLocked, an *OpenError or an error of Options.SyncDir.
func Open(dir string, o Options) (*Stores, error) {
	if o.CheckDir == nil {
		o.CheckDir = func() error { return nil }
	}
	s := &Stores{dir: dir, options: o, Close: func() error { return nil }, writeFailed: new(atomic.Bool)}
	if err := checkSums(dir); err != nil {
		return nil, damaged(err)
	}
	if err := dropSums(dir, o.NoSync, o.SyncDir); err != nil {
		return nil, &OpenError{Reason: "can't be written to", Err: err}
	}
	switch err := Guard(s.open); {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, ErrLocked // bbolt did not open, so there is nothing to close
	case errors.Is(err, errInconsistent):
		return nil, damaged(err)
	case err != nil:
		err = fmt.Errorf("%w; if the disk and the permissions are in order, %s", errors.Join(err, s.Close()), advice)
		return nil, &OpenError{Reason: "has damaged or unreadable raft files", Err: err}
	}
	if err := Guard(s.verify); err != nil {
		return nil, damaged(errors.Join(err, s.Close()))
	}
	// Make the files' names durable, whether this start or an earlier one created them.
	if err := o.SyncDir(dir); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Stores) open() error {
	if err := makeBolt(s.dir, s.options.SyncDir); err != nil {
		return err
	}
	name := filepath.Join(s.dir, BoltName)
	if err := checkPages(name, s.options.Logger); err != nil {
		return fmt.Errorf("%s: %w", BoltName, err)
	}
	bolt, err := OpenBolt(name, s.options.NoSync)
	if err != nil {
		return fmt.Errorf("open %s: %w", BoltName, err)
	}
	checked := CheckedStore{bolt, s.writeFailed}
	s.Logs, s.Stable, s.Close = checked, checked, bolt.Close
	snaps, err := raft.NewFileSnapshotStoreWithLogger(s.dir, snapshotsKept, s.options.Logger)
	if err != nil {
		return fmt.Errorf("open snapshots: %w", err)
	}
	synced := snapshotStore{snaps, filepath.Join(s.dir, "snapshots"), s.writeFailed, s.options.SyncDir}
	localdisk.InheritOwner(synced.dir)
	s.Snapshots = inDirStore{synced, s.options.CheckDir}
	return nil
}

// CloseClean closes the stores and records the checksums of their files. If that fails, or an
// earlier write did, the next start proceeds as after a crash.
func (s *Stores) CloseClean() error {
	if err := Guard(s.Close); err != nil || s.dir == "" || s.writeFailed.Load() {
		return err
	}
	err := inDir(s.options.CheckDir, func() error { return writeSums(s.dir, s.options.NoSync, s.options.SyncDir) })
	if err != nil {
		s.options.Logger.Warn("could not note how raft's files were left", "error", err)
	}
	return nil
}

// verify reads the newest snapshot, every entry of the Raft log, and the term and vote. Each
// must be present, at its index and intact, and the log must continue where the snapshot ends.
// Raft keeps about ten thousand entries, so this takes milliseconds.
func (s *Stores) verify() error {
	for _, key := range [][]byte{KeyTerm, KeyVoteTerm} {
		if _, err := s.Stable.GetUint64(key); err != nil && !IsNotFound(err) {
			return fmt.Errorf("read the stable store: %w", err)
		}
	}
	first, err := s.Logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the first index: %w", err)
	}
	last, err := s.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last index: %w", err)
	}
	snaps, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	var snapshot uint64
	if len(snaps) > 0 {
		snapshot = snaps[0].Index
		if err := s.verifySnapshot(snaps[0].ID); err != nil {
			return fmt.Errorf("read snapshot %s: %w", snaps[0].ID, err)
		}
		if stale, err := superseded(s.Logs, snapshot, snaps[0].Term); err != nil {
			return fmt.Errorf("read raft log entry %d: %w", snapshot, err)
		} else if stale {
			first = snapshot + 1 // Superseding deletes the earlier entries before Raft starts
		}
	}
	if last != 0 && first > snapshot+1 {
		return fmt.Errorf("the raft log begins at %d, the newest readable snapshot ends at %d: a snapshot is lost", first, snapshot)
	}
	for i := first; i <= last && last != 0; i++ {
		var entry raft.Log
		if err := s.Logs.GetLog(i, &entry); err != nil {
			return fmt.Errorf("read raft log entry %d: %w", i, err)
		}
		if entry.Index != i {
			return fmt.Errorf("raft log entry %d says that it is %d", i, entry.Index)
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		if err := s.options.CheckCommand(entry.Data); err != nil {
			return fmt.Errorf("raft log entry %d: %w", i, err)
		}
	}
	return nil
}

// verifySnapshot opens a snapshot, which verifies its checksums. Restore validates its content
// later.
func (s *Stores) verifySnapshot(id string) error {
	_, r, err := s.Snapshots.Open(id)
	if err != nil {
		return err
	}
	return r.Close()
}

// Empty reports whether Raft was never bootstrapped here. It ignores the term, because a crash
// during bootstrapping can leave a term and nothing else.
func (s *Stores) Empty() (bool, error) {
	last, err := s.Logs.LastIndex()
	if err != nil {
		return false, err
	}
	snaps, err := s.Snapshots.List()
	return last == 0 && len(snaps) == 0, err
}

// LastIndex returns the last index in the log or in a snapshot.
func (s *Stores) LastIndex() (uint64, error) {
	last, err := s.Logs.LastIndex()
	if err != nil {
		return 0, err
	}
	snaps, err := s.Snapshots.List()
	if len(snaps) > 0 {
		last = max(last, snaps[0].Index)
	}
	return last, err
}

// Guard turns a panic in f, including a fault on a memory-mapped file, into an error. bbolt
// validates little of what it reads, so a damaged file can cause either.
func Guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("raft's store: %v", p)
		}
	}()
	return f()
}

// IsNotFound reports whether err means that a key is missing. The stores share no error value
// for that, so it compares the text, as Raft does.
func IsNotFound(err error) bool { return err != nil && err.Error() == "not found" }

// Raft's keys for its current term, and for the term of its last vote.
var (
	KeyTerm     = []byte("CurrentTerm")
	KeyVoteTerm = []byte("LastVoteTerm")
)

// BoltName is the file that holds the raft log and the stable store.
const BoltName = "raft.db"
