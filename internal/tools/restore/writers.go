package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/wal/api"
)

// bringWriters gives the logs their producers, their exclusive term and their closed state. If the cluster
// refuses those, for example below feature level 7, the restore goes on and says so.
func (r *restore) bringWriters(ctx context.Context) error {
	refusals := make([]error, len(r.logs))
	err := r.eachPartition(ctx, func(ctx context.Context, p int) error {
		for _, w := range r.writersOf(p) {
			err := importing.Retry(ctx, func() error { return importing.ImportWriters(ctx, r.imports, r.targets[p].ID(), w) })
			if errors.Is(err, api.ErrInvalid) || errs.Has[*api.LevelError](err) || errs.Has[*api.LimitError](err) {
				refusals[p] = err
			} else if err != nil {
				return fmt.Errorf("restore the producers of %s: %w", r.targetName(p), err)
			}
		}
		return nil
	})
	first := slices.IndexFunc(refusals, func(err error) bool { return err != nil })
	if err != nil || first < 0 {
		return err
	}
	info, err := infoOf(ctx, r.targets[0])
	if err != nil {
		return err
	}
	if !info.Importing { // another restore has completed the log
		return refusals[first]
	}
	var names []string
	for p, refusal := range refusals {
		if refusal != nil {
			names = append(names, r.targetName(p))
		}
	}
	r.note("the producers, the exclusive term and the close over HTTP of %s are not restored, so a producer that resumes may append its entries a second time: %v",
		someOf(names), refusals[first])
	return nil
}

// writersOf returns the calls that carry what a partition remembers of its writers.
func (r *restore) writersOf(p int) (calls []importing.Writers) {
	l := r.logs[p]
	state := l.State
	if topic, partition := fsm.SplitPartition(l.Name); topic != r.As || partition != p {
		state.Kafka = nil // a Kafka producer numbers the batches of each name from 0
	}
	for _, part := range importing.SplitState(state) {
		calls = append(calls, importing.Writers{State: part})
	}
	exclusive := l.Generation != 0 && !l.Released
	if term := l.Term(); exclusive || term != 0 {
		calls = append(calls, importing.Writers{Term: term, Exclusive: exclusive})
	}
	return calls
}
