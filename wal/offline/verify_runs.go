package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// olderRuns checks the objects that only the earlier runs of a backup's history need.
func (v *verifier) olderRuns(ctx context.Context) error {
	view, isCopy := v.store.(*backup.View)
	if !isCopy {
		return nil
	}
	runs, err := view.CheckOlderRuns(ctx, backup.RunCheck{Read: v.count, Damaged: func(key string, err error, run backup.RunInfo) {
		if errs.Has[*backup.MissingRunsError](err) {
			v.problem(Problem{Kind: KindMissing, Object: key, Detail: err.Error()})
			return
		}
		v.problem(Problem{Kind: kindOf(err), Object: key, Detail: fmt.Sprintf("%s; the newest that needs it is %s", reason(err), run)})
	}, Known: func(key string, err error, run backup.RunInfo) {
		v.r.note(Problem{Kind: NoteAccepted, Object: key, Detail: fmt.Sprintf("%s, as wpd backup has reported; the newest that needs it is %s", reason(err), run)})
	}})
	v.r.Runs = uint64(runs)
	return err
}
