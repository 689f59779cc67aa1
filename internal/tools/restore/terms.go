package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/retries"
)

// A primary may have been deposed since the backup. So the cluster raises the term of a restored log to the highest
// that it knows for the old and the new name. It cannot know that of a log which has left the trash.

// termAdvice ends the notes on terms.
const termAdvice = "if a primary has had a higher one, open the log with that before a deposed one can reach it"

// raiseTerms lets the cluster raise the terms of logs that had none in the backup, and says which terms the logs have.
func (r *restore) raiseTerms(ctx context.Context) error {
	terms := make([]uint64, len(r.logs))
	err := r.eachPartition(ctx, func(ctx context.Context, p int) error {
		if r.logs[p].Term() == 0 && !r.hasNamesake {
			return nil
		}
		if l := r.logs[p]; l.Term() == 0 && (l.Generation == 0 || l.Released) { // for any other, bringWriters has asked
			err := retries.Import.Call(ctx, func() error { return r.imports.ImportWriters(ctx, r.targets[p].ID(), importing.Writers{}) })
			if err != nil && !errors.Is(err, api.ErrInvalid) { // a complete log takes no writers
				return fmt.Errorf("restore the term of %s: %w", r.targetName(p), err)
			}
		}
		info, err := infoOf(ctx, r.targets[p])
		terms[p] = info.Term
		return err
	})
	if err != nil {
		return err
	}
	r.noteTerms(func(p int) string {
		switch backedUp := r.logs[p].Term(); {
		case terms[p] > backedUp:
			return fmt.Sprintf("%s has term %d, the highest that the cluster knows for the name, in place of the backup's %d", r.targetName(p), terms[p], backedUp)
		case terms[p] > 0:
			return fmt.Sprintf("%s has the backup's term %d, and the cluster knows no later one", r.targetName(p), terms[p])
		}
		return ""
	})
	return nil
}

// previewTerms is raiseTerms for a dry run.
func (r *restore) previewTerms() {
	r.noteTerms(func(p int) string {
		if r.logs[p].Term() == 0 {
			return ""
		}
		return fmt.Sprintf("%s would have the backup's term %d, or the highest that the cluster knows for the name", r.targetName(p), r.logs[p].Term())
	})
}

// noteTerms adds one note with what describe says of the partitions, unless that is nothing.
func (r *restore) noteTerms(describe func(p int) string) {
	var all []string
	for p := range r.logs {
		if text := describe(p); text != "" {
			all = append(all, text)
		}
	}
	note := someOf(all) + ": " + termAdvice
	if len(all) > 0 && !slices.Contains(r.report.Notes, note) {
		r.report.Notes = append(r.report.Notes, note)
	}
}
