package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// operate puts the cluster into service: it appends, collects garbage, resumes retention and verifies.
func (r *recoveredCluster) operate(ctx context.Context) error {
	for _, c := range r.logs {
		if err := r.appendTo(ctx, c); err != nil {
			return fmt.Errorf("append to log %s: %w", c.Log, err)
		}
	}
	if r.Report.CollectionPaused { // as it was in the original
		if err := r.Client().SetGCPaused(ctx, false); err != nil {
			return err
		}
	}
	if err := r.collectNoEntry(ctx); err != nil {
		return err
	}
	if r.Report.RetentionPaused > 0 {
		if _, err := r.Client().ResumeRetention(ctx); err != nil {
			return err
		}
		if _, err := r.Client().Service().RunGC(ctx, logservice.EmptyingCycle); err != nil {
			return fmt.Errorf("with retention resumed, collect garbage: %w", err)
		}
	}
	return r.verify(ctx)
}

// resumeRetention resumes the retention of one log, so that it can be trimmed or deleted.
func resumeRetention(ctx context.Context, log *wpd.Log) error {
	if err := log.Release(ctx, wpd.RecoveryHold); !errors.Is(err, wpd.ErrNotFound) {
		return err
	}
	return nil
}

func (r *recoveredCluster) appendTo(ctx context.Context, c testcluster.Contents) error {
	log, err := r.Client().Log(ctx, c.Log)
	if errors.Is(err, wpd.ErrNotFound) {
		return nil // it had no entries yet
	}
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx, wpd.Exclusive()) // some logs take no other writer
	if err != nil {
		return err
	}
	lsn, err := out.Append(ctx, []byte("after the recovery"))
	if err == nil && lsn != c.Tail {
		err = fmt.Errorf("the entry got LSN %d, and the tail was %d", lsn, c.Tail)
	}
	return errors.Join(err, out.Close())
}

// collectNoEntry runs a cycle, which must remove nothing for its age. If the recovery has paused
// retention, it must remove nothing at all.
func (r *recoveredCluster) collectNoEntry(ctx context.Context) error {
	kept := make(map[string][]wpd.Entry)
	for info, err := range r.Client().Logs(ctx, "") {
		if err != nil {
			return err
		}
		entries, err := r.entries(ctx, info.Name)
		if err != nil {
			return err
		}
		shrinks := info.Config.RetentionBytes > 0 || info.Config.Compaction.Enabled
		grows := info.Name == failedJobs // a coordinator appends the dead letters that the copy owes
		if !grows && (!shrinks || r.Report.RetentionPaused > 0) {
			kept[info.Name] = entries
		}
	}
	if _, err := r.Client().Service().RunGC(ctx, logservice.EmptyingCycle); err != nil {
		return fmt.Errorf("collect garbage: %w", err)
	}
	same := func(a, b wpd.Entry) bool { return a.LSN == b.LSN && bytes.Equal(a.Data, b.Data) }
	for name, before := range kept {
		after, err := r.entries(ctx, name)
		if err != nil {
			return fmt.Errorf("after a cycle: %w", err)
		}
		if !slices.EqualFunc(before, after, same) {
			return fmt.Errorf("a cycle has changed log %s: it had %d entries, and has %d", name, len(before), len(after))
		}
	}
	return nil
}

// entries reads a log, with the chunks of its large values, also if its restore has not finished. It passes only a loss that
// the recovery has reported.
func (r *recoveredCluster) entries(ctx context.Context, name string) (all []wpd.Entry, _ error) {
	log, err := r.Client().Log(ctx, name)
	if err != nil {
		return nil, err
	}
	for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable(), api.AsStored, wpd.AllowIncomplete()) {
		switch {
		case err == nil:
			all = append(all, e)
		case !errs.Has[*wpd.DataLossError](err) || !r.HasLost(name):
			return nil, fmt.Errorf("read log %s: %w", name, err)
		}
	}
	return all, nil
}

// verify allows no problem but the losses that the recovery has reported.
func (r *recoveredCluster) verify(ctx context.Context) error {
	text, err := r.Verify(ctx, func(_, _ uint64) {})
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	var report offline.Report
	if err := json.Unmarshal(text, &report); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	if problems := slices.DeleteFunc(report.Problems, r.explains); len(problems) > 0 {
		return fmt.Errorf("verify finds %#v", problems)
	}
	return nil
}

func (r *recoveredCluster) explains(p offline.Problem) bool {
	return slices.ContainsFunc(r.Report.Lost, func(lost adopt.LostRange) bool { return p.Log == lost.ID && p.From >= lost.From })
}
