package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment/journal"
)

// A recovery fences a journal by writing to its file. A node that runs does not read the file
// again, and goes on acknowledging. So a journal counts only if its node is stopped.

// findRunningOwners notes the journals whose node the bucket and the network show to run. That
// also finds a copy of a running node's journals, and a node whose version takes no lock.
func (r *Recovery) findRunningOwners(ctx context.Context) error {
	if _, isCopy := r.view.(*backup.View); isCopy || len(r.journals) == 0 {
		return nil
	}
	boots, err := r.LastBoots(ctx)
	if err != nil {
		return err
	}
	for _, b := range boots {
		j := r.journals[b.Identity]
		switch {
		case j == nil:
		case b.PID != 0:
			j.user = fmt.Sprintf("node %s, which runs as process %d", b.Name, b.PID)
		case r.cfg.Force && r.cfg.Alive != nil && b.GRPC != "" && r.cfg.Alive(ctx, r.ClusterID().String(), b.GRPC):
			j.user = fmt.Sprintf("node %s, which answers at %s", b.Name, b.GRPC)
		default:
			j.user = ""
		}
	}
	_, err = r.findLockedJournals()
	return errors.Join(err, ctx.Err())
}

// findLockedJournals notes the journals that a process has locked, and reports whether any is new.
func (r *Recovery) findLockedJournals() (found bool, err error) {
	own, err := r.ownLock()
	if err != nil {
		return false, err
	}
	for _, j := range r.journals {
		dir, err := filepath.EvalSymlinks(j.dir)
		if err != nil {
			return false, err
		}
		locks := []string{filepath.Join(dir, journal.LockName)}
		if parent := filepath.Dir(dir); filepath.Base(parent) == journal.DirName {
			locks = append(locks, filepath.Join(filepath.Dir(parent), journal.LockName))
		}
		for _, path := range locks {
			held, err := lockedByOther(path, own)
			if err != nil {
				return false, fmt.Errorf("find out whether the journals in %s are in use: %w", j.dir, err)
			}
			if held && j.user == "" {
				j.user, found = "the process that has locked "+path, true
			}
		}
	}
	return found, nil
}

// ownLock returns the lock file that this recovery holds, or nil. A recovery to a stateless node may have
// no data directory, and a dry run creates no lock file.
func (r *Recovery) ownLock() (fs.FileInfo, error) {
	if r.cfg.DataDir == "" {
		return nil, nil
	}
	own, err := os.Stat(filepath.Join(r.cfg.DataDir, journal.LockName))
	if r.cfg.DryRun && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return own, err
}

// lockedByOther reports whether a file other than own exists and is locked.
func lockedByOther(path string, own fs.FileInfo) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer f.Close() //nolint:errcheck // it was only opened
	if info, err := f.Stat(); err != nil || os.SameFile(info, own) {
		return false, err
	}
	free, err := localdisk.TryLock(f)
	if free {
		err = localdisk.Unlock(f)
	}
	return !free && err == nil, err
}
