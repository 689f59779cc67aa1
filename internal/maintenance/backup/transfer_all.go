package backup

import (
	"context"
	"errors"
	"io/fs"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// copyAll is the transfer of a run whose metadata are lost. Nothing says which objects it needs, so the target gets all
// that are not newer, unchecked. The recovery then treats them like those of a cluster's own bucket.
func (t *Transfer) copyAll(ctx context.Context, run *record, report *Report) error {
	cluster, err := fragment.ParseClusterID(run.Cluster)
	if err != nil {
		return err
	}
	begun, err := t.begin(ctx, run)
	if err != nil {
		return err
	}
	if err := checkpoint.WriteGuard(ctx, t.Target, cluster); err != nil {
		return err
	}
	if err := deleteWhere(ctx, t.Target, "", run.uncommitted); err != nil { // an earlier attempt may have copied a later run
		return err
	}
	has := make(map[string]bool)
	if err := eachKey(ctx, t.Target, "", func(key string) { has[key] = true }); err != nil {
		return err
	}
	p := &pass{Config: &Config{Source: t.view, Target: t.Target, Progress: t.Progress, Logger: t.Logger}, begun: begun, report: report}
	g, copying := errgroup.WithContext(ctx)
	g.SetLimit(tailReadsAtOnce) // no index tells the sizes
	listErr := eachKey(copying, t.view, "", func(key string) {
		if has[key] || strings.HasPrefix(key, probePrefix) {
			return
		}
		g.Go(func() error {
			b, err := read(copying, t.view, key)
			if errors.Is(err, fs.ErrNotExist) { // it was garbage, unless CheckKept fails
				return nil
			}
			if err != nil {
				return err
			}
			return p.store(copying, key, b, false)
		})
	})
	if err := errors.Join(g.Wait(), listErr); err != nil {
		return err
	}
	if err := t.view.CheckKept(ctx); err != nil {
		return err
	}
	t.last, err = begun.append(ctx, t.Target, stateRecovered, run.Backup, nil)
	return err
}
