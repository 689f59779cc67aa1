package emptytarget

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// renamedCopy is a copy beside the target.
type renamedCopy struct {
	dir string
	backup.LastRun
}

// findRenamed looks beside dir for the copy with the run that the cluster has recorded at a time. Only the copy stores
// its period. dir is empty for a cloud's bucket, which cannot be renamed.
func (r Run) findRenamed(ctx context.Context, dir string, recorded time.Time) (best renamedCopy, found bool) {
	if dir == "" {
		return best, false
	}
	siblings, err := similarSiblings(dir)
	if err != nil {
		r.Logger.Warn("the search for the earlier copy beside the target has failed", "err", err)
	}
	for _, sibling := range siblings {
		bucket := fileURL(sibling)
		if _, isTarget := backup.Remembered(bucket, r.Targets, r.Incarnation); isTarget {
			continue
		}
		last, err := r.readLastRun(ctx, bucket)
		if err != nil {
			r.Logger.Info("a directory beside the target is not taken for its earlier copy", "dir", sibling, "err", err)
			continue
		}
		ofCluster := last.Cluster == r.Cluster && last.Incarnation == r.Incarnation
		hasRun := !last.Time.Before(recorded) // later runs may have found damage, and are not recorded then
		isClosest := !found || last.Time.Before(best.Time)
		if ofCluster && hasRun && isClosest {
			best = renamedCopy{sibling, last}
			found = true
		}
	}
	return best, found
}

// similarSiblings returns the directories beside dir whose names contain its own, apart from a number at its end. For
// example, copy.1 is similar to copy and to copy.0. The others may be unrelated volumes, which a backup must not wait for.
func similarSiblings(dir string) (dirs []string, _ error) {
	parent, name := filepath.Split(dir)
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	stem := strings.TrimRight(name, "0123456789")
	for _, e := range entries {
		if e.IsDir() && e.Name() != name && strings.Contains(e.Name(), stem) {
			dirs = append(dirs, filepath.Join(parent, e.Name()))
		}
	}
	return dirs, nil
}

func (r Run) readLastRun(ctx context.Context, bucket string) (backup.LastRun, error) {
	store, err := blobstore.Open(ctx, bucket, blobstore.Options{ReadOnly: true, Logger: r.Logger})
	if err != nil {
		return backup.LastRun{}, err
	}
	last, err := backup.ReadLastRun(ctx, store)
	return last, errors.Join(err, store.Close())
}

func fileURL(dir string) string {
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String()
}
