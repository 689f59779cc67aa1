package shardlog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

const tailsAtOnce = 16

// TailFunc returns the tail of a log.
type TailFunc func(context.Context, fragment.LogID) (fragment.LSN, error)

// TailAt returns a TailFunc that reads at a level. The tails are for lags, so the zero Level waits for no take-over.
func (s *Set) TailAt(level api.Level) TailFunc {
	if level == (api.Level{}) {
		level = logcall.KnownTail()
	}
	return func(ctx context.Context, log fragment.LogID) (fragment.LSN, error) {
		tail, _, err := s.cfg.Logs.Tail(ctx, log, level)
		return tail, err
	}
}

// Tails returns the tails of those logs that answer, and how many others are not deleted.
func (s *Set) Tails(ctx context.Context, logs iter.Seq[fragment.LogID], level api.Level) (tails map[fragment.LogID]fragment.LSN, failed int) {
	ids := slices.Collect(logs)
	all, failed := s.TailAt(level).Each(ctx, ids)
	tails = make(map[fragment.LogID]fragment.LSN, len(ids))
	for i, tail := range all {
		if tail != 0 {
			tails[ids[i]] = tail
		}
	}
	return tails, failed
}

// Each returns the tails of logs in their order, with 0 for those that do not answer, and how many of
// those are not deleted.
func (tail TailFunc) Each(ctx context.Context, logs []fragment.LogID) (tails []fragment.LSN, failed int) {
	tails = make([]fragment.LSN, len(logs))
	var taken, failures atomic.Int64
	var workers sync.WaitGroup
	// Most tails are in memory. A goroutine for each would cost more than the call.
	for range min(tailsAtOnce, len(logs)) {
		workers.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(logs)); i = taken.Add(1) - 1 {
				lsn, err := tail(ctx, logs[i])
				if err == nil {
					tails[i] = lsn
				} else if !errors.Is(err, api.ErrDeleted) {
					failures.Add(1)
				}
			}
		})
	}
	workers.Wait()
	return tails, int(failures.Load())
}
