package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// BackupKeepNone is the BackupConfig.Keep value that turns off the history of a copy, and deletes
// its old runs.
const BackupKeepNone = backup.KeepNone

// PreviewBackup returns what [Backup] would do now to the history of the copy. It reads only the copy, and changes nothing.
// Errors: api.ErrInvalid for a target or a period that is refused; *BucketError.
func PreviewBackup(ctx context.Context, c BackupConfig) (_ backup.Plan, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("preview the backup: %w", err)
		}
	}()
	if err := c.checkURLs(Config{}); err != nil {
		return backup.Plan{}, err
	}
	target := c.ToStore
	if target == nil {
		to := c.To
		if isAbsentDirectory(to) { // a backup would make it
			to = "mem://"
		}
		if c.Logger == nil {
			c.Logger = slog.New(slog.DiscardHandler)
		}
		if target, err = drivers.Open(ctx, to, blobstore.Options{ReadOnly: true, Logger: c.Logger}); err != nil {
			return backup.Plan{}, &BucketError{URL: blobstore.Redact(to), Err: err}
		}
		defer func() { err = errors.Join(err, target.Close()) }()
	}
	return backup.Preview(ctx, backup.Config{Target: checkedBucket{target}, Keep: c.Keep, DefaultKeep: backup.KeepDefault})
}

func isAbsentDirectory(rawURL string) bool {
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "file" {
		return false
	}
	_, err = os.Stat(filepath.FromSlash(u.Path))
	return errors.Is(err, fs.ErrNotExist)
}
