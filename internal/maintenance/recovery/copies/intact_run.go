package copies

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// IntactRun is the last run of a backup that found no damage. Its logs are as they were before later cleanings.
type IntactRun struct {
	*backup.View
	state *fsm.State
}

// OpenIntactRun returns nil if the backup has no such run, or has lost its metadata.
func OpenIntactRun(ctx context.Context, store segment.Store) (*IntactRun, error) {
	run, err := openIntactRun(ctx, backup.AllObjects(store))
	if errs.Damaged(err) || errors.Is(err, backup.ErrRunGone) {
		return nil, nil
	}
	return run, err
}

func openIntactRun(ctx context.Context, store segment.Store) (*IntactRun, error) {
	view, err := backup.OpenNewestKnown(ctx, store)
	if err != nil {
		return nil, err
	}
	if view.Run().Damaged > 0 {
		run, found, err := backup.LastIntactRun(ctx, store, view.Run())
		if err != nil || !found {
			return nil, err
		}
		if view, err = backup.OpenRun(ctx, store, run.ID); err != nil {
			return nil, err
		}
	}
	s, err := view.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	return &IntactRun{View: view, state: s}, nil
}

// version returns the run's record of a log, or else of its nearest ancestor; nil if it has neither. The two
// differ from end on.
func (r *IntactRun) version(l *fsm.Log) (_ *fsm.Log, end fragment.LSN) {
	for _, id := range []fragment.LogID{l.ID, l.FormerID} {
		if old, ok := r.state.Log(id); ok {
			return old, fsm.NoEnd
		}
	}
	if l.Fork == nil {
		return nil, 0
	}
	for _, a := range l.Fork.Ancestors {
		if old, ok := r.state.Log(a.Log); ok {
			return old, l.Fork.Start()
		}
	}
	return nil, 0
}

// Restorable returns the name under which the run has entries of a log in some ranges; "" if it has none.
func (r *IntactRun) Restorable(ctx context.Context, l *fsm.Log, lost []fsm.Range) (name string, _ error) {
	old, end := r.version(l)
	if old == nil {
		return "", nil
	}
	var uncleaned []Entries
	for _, x := range lost {
		to := min(x.To, end)
		if b := old.Base; b != nil && max(x.From, b.Start) < min(to, b.To) {
			return old.Name, nil
		}
		uncleaned = append(uncleaned, entriesIn(chainmeta.StoredExtents(old), max(x.From, old.First), to)...)
	}
	holders, err := Holders(ctx, r.View, r.state.Cluster().ID, uncleaned)
	if err != nil || len(holders) == 0 {
		return "", err
	}
	return old.Name, nil
}
