package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/retries"
)

// bringWriters gives the logs their producers, their exclusive term and their closed state. If the cluster
// refuses those, the restore goes on and says so.
func (r *restore) bringWriters(ctx context.Context) error {
	refusals := make([]error, len(r.logs))
	err := r.eachPartition(ctx, func(ctx context.Context, p int) error {
		for _, w := range r.writersOf(p) {
			err := retries.Import.Call(ctx, func() error { return r.imports.ImportWriters(ctx, r.targets[p].ID(), w) })
			if errors.Is(err, api.ErrInvalid) || errs.Has[*api.LimitError](err) {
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
	r.noteNoWriters(func(p int) bool { return refusals[p] != nil }, refusals[first].Error())
	return nil
}

// noteNoWriters names the partitions that lack their writers, if there are any.
func (r *restore) noteNoWriters(lacks func(p int) bool, why string) {
	var names []string
	for p := range r.logs {
		if lacks(p) {
			names = append(names, r.targetName(p))
		}
	}
	if len(names) > 0 {
		r.note("the producers, the exclusive term and the close over HTTP of %s are not restored, so a producer that resumes may append its entries a second time: %s",
			someOf(names), why)
	}
}

// compareWriters is bringWriters for complete logs. Nothing records that a restore has left their writers out.
func (r *restore) compareWriters(ctx context.Context) error {
	lacking := make([]bool, len(r.logs))
	err := r.eachPartition(ctx, func(ctx context.Context, p int) error {
		return retries.Import.Call(ctx, func() (err error) {
			lacking[p], err = r.lacksWriters(ctx, p)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("compare the producers of %s with those of the backup: %w", r.As, err)
	}
	r.noteNoWriters(func(p int) bool { return lacking[p] }, "the earlier restore has left them out, or they were deleted since; "+
		"to get them, restore again under another name with --as NEW")
	return nil
}

// lacksWriters reports whether a partition lacks a named producer, the term or the close that it has in the backup.
// No call lists Kafka and HTTP producers.
func (r *restore) lacksWriters(ctx context.Context, p int) (bool, error) {
	if len(r.writersOf(p)) == 0 {
		return false, nil
	}
	l := r.logs[p]
	info, err := r.targets[p].KnownInfo(ctx)
	if err != nil {
		return false, err
	}
	wasExclusive := l.Generation != 0 && !l.Released
	lacksTerm := info.Generation.Term() < l.Generation.Term() || wasExclusive && info.Generation == 0
	lacksClose := l.State.Stream != nil && l.State.Stream.Closed != 0 && !info.Closed
	if lacksTerm || lacksClose {
		return true, nil
	}
	stored := make(map[string]uint64)
	for have, err := range r.targets[p].Producers(ctx) {
		if err != nil {
			return false, err
		}
		stored[have.Name] = have.Last
	}
	isBehind := func(want fragment.ProducerState) bool { return want.Name != "" && stored[want.Name] < want.Last }
	return slices.ContainsFunc(l.State.Producers, isBehind), nil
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
