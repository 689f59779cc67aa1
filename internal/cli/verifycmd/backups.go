package verifycmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/offline"
)

// search looks in backups for what a report's problems lack. It runs in this process, also with --addr.
type search struct {
	report *offline.Report
	bucket string // how this process reaches the verified bucket
	say    *output.Progress
}

// searchBackups searches the named backups, and without any those that the metadata record.
func searchBackups(cmd *cobra.Command, o options, r *offline.Report, say *output.Progress) error {
	if !needsBackup(r) {
		return nil
	}
	ctx := cmd.Context()
	if timeout, _ := cmd.Flags().GetDuration("timeout"); timeout > 0 { // the flag's type is fixed
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	s := search{report: r, bucket: o.bucket, say: say}
	if s.bucket == "" {
		s.bucket = r.Bucket
	}
	if len(o.backups) > 0 {
		return s.named(ctx, o.backups)
	}
	// Opening a cloud's URL sends this user's credentials there, so only the user may name one.
	if o.bucket != "" || bucketurl.Dir(s.bucket) != "" {
		s.recorded(ctx)
	}
	return ctx.Err()
}

// needsBackup reports whether a backup may have a better repair for one of the problems.
func needsBackup(r *offline.Report) bool {
	for _, p := range r.Problems {
		if p.Repair == offline.RepairAccept || p.Repair == offline.RepairRecover || p.Repair == offline.RepairCheckpoint && !r.Live {
			return true
		}
	}
	return false
}

// named searches the backups of the flag. If one cannot be searched, the report has no next step.
func (s search) named(ctx context.Context, urls []string) error {
	for i := range s.report.Backups {
		s.report.Backups[i].Skipped = true
	}
	for _, url := range urls {
		if err := s.one(ctx, url); err != nil {
			s.report.Next = nil
			return exit.AdviseByDefault(fmt.Errorf("search the backup %s: %w", blobstore.Redact(url), err),
				"check the URL and your access to it; if that backup is gone for good, run wpd backup forget with it, and verify without --backup")
		}
	}
	return nil
}

// recorded searches the recorded backups that are directories. One that cannot be searched may be on another machine,
// so it stays in the report with the reason.
func (s search) recorded(ctx context.Context) {
	for i, b := range s.report.Backups {
		if bucketurl.Dir(b.URL) == "" {
			continue
		}
		if err := s.one(ctx, b.URL); err != nil {
			s.report.Backups[i].Error = err.Error()
		}
	}
}

func (s search) one(ctx context.Context, url string) (err error) {
	s.say.Say("searching the backup %s", blobstore.Redact(url))
	bucket, err := connect.OpenExistingBucket(ctx, s.bucket)
	if err != nil {
		return exit.Advise(fmt.Errorf("open the cluster's bucket: %w", err), "this process reads the cluster's bucket itself: give wpd verify --bucket URL in place of --addr")
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	target, err := connect.OpenExistingBucket(ctx, url)
	if errors.Is(err, fs.ErrNotExist) {
		return askIfMounted(url, err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	err = s.report.SearchBackup(ctx, target.URL(), target, bucket)
	if errors.Is(err, backup.ErrNotCopy) {
		return askIfMounted(url, err)
	}
	return err
}

// askIfMounted adds the likely cause to the error for a directory that holds no backup.
func askIfMounted(url string, err error) error {
	if bucketurl.Dir(url) == "" {
		return err
	}
	return fmt.Errorf("%w; is its volume mounted on this machine?", err)
}
