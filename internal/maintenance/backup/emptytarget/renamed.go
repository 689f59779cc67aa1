package emptytarget

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// A directory beside the target may be an unrelated volume that hangs. It must hold up neither the backup nor the
// search of the others.
const (
	searchTimeout  = 5 * time.Second
	siblingsAtOnce = 16
)

// renamedCopy is a copy beside the target.
type renamedCopy struct {
	dir string
	backup.LastRun
}

// findRenamed looks beside dir for the copy with the run that the cluster has recorded at a time.
// dir is empty for a cloud's bucket, which cannot be renamed.
func (r Run) findRenamed(ctx context.Context, dir string, recorded time.Time) (best renamedCopy, found bool) {
	if dir == "" {
		return best, false
	}
	siblings, errList := siblingsOf(dir)
	copies, errRead := readCopies(ctx, siblings, r.readSibling)
	if err := errors.Join(errList, errRead); err != nil {
		r.Logger.Warn("the search for the earlier copy beside the target is incomplete", "err", err)
	}
	// A run that finds damage is not recorded, so the copy's last run may be a later one. But so may that of another
	// target's renamed copy.
	otherTargetIsLater := slices.ContainsFunc(r.Targets, func(b fsm.LastBackup) bool { return backup.RecordedTime(b).After(recorded) })
	for _, c := range copies {
		ofCluster := c.Cluster == r.Cluster && c.Incarnation == r.Incarnation
		hasRun := c.Time.Equal(recorded) || c.Time.After(recorded) && !otherTargetIsLater
		isClosest := !found || c.Time.Before(best.Time)
		if ofCluster && hasRun && isClosest {
			best = c
			found = true
		}
	}
	return best, found
}

// siblingsOf returns the directories beside dir.
func siblingsOf(dir string) (dirs []string, _ error) {
	parent, name := filepath.Split(dir)
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if e.IsDir() && e.Name() != name {
			dirs = append(dirs, filepath.Join(parent, e.Name()))
		}
	}
	return dirs, nil
}

// readCopies returns the copies that read finds within searchTimeout, also with an error. It does not wait for the
// remaining calls, because a system call cannot be cancelled.
func readCopies(ctx context.Context, dirs []string, read func(context.Context, string) *renamedCopy) (copies []renamedCopy, _ error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	results := make(chan *renamedCopy, siblingsAtOnce)
	started := 0
	for done := range len(dirs) {
		for ; started < min(done+siblingsAtOnce, len(dirs)); started++ {
			dir := dirs[started]
			go func() { results <- read(ctx, dir) }()
		}
		select {
		case c := <-results:
			if c != nil {
				copies = append(copies, *c)
			}
		case <-ctx.Done():
			return copies, fmt.Errorf("%d of %d directories were not read within %v: %w", len(dirs)-done, len(dirs), searchTimeout, ctx.Err())
		}
	}
	return copies, nil
}

// readSibling returns nil unless a directory is a readable copy, and no target itself.
func (r Run) readSibling(ctx context.Context, dir string) *renamedCopy {
	_, err := os.Stat(filepath.Join(dir, backup.Prefix))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // for example, lost+found
		return nil
	}
	bucket := fileURL(dir)
	if _, isTarget := backup.Remembered(bucket, r.Targets, r.Incarnation); isTarget {
		return nil
	}
	last, err := r.readLastRun(ctx, bucket)
	if err == nil {
		return &renamedCopy{dir, last}
	}
	if ctx.Err() == nil { // otherwise readCopies reports it
		r.Logger.Info("a directory beside the target is not taken for its earlier copy", "dir", dir, "err", err)
	}
	return nil
}

func (r Run) readLastRun(ctx context.Context, bucket string) (backup.LastRun, error) {
	store, err := drivers.Open(ctx, bucket, blobstore.Options{ReadOnly: true, Logger: r.Logger})
	if err != nil {
		return backup.LastRun{}, err
	}
	last, err := backup.ReadLastRun(ctx, store)
	return last, errors.Join(err, store.Close())
}

func fileURL(dir string) string {
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String()
}
