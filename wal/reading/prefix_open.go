package reading

import (
	"cmp"
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// startAt opens the stream at a position.
func (st *prefixStream) startAt(ctx context.Context, text string) (err error) {
	if st.at, err = st.scope.Decode(text); err != nil {
		return err
	}
	if st.at.Log != 0 {
		st.inRound = true
		st.catchingUp = resumingRound
	}
	if st.at.LSN != 0 {
		st.next[st.at.Log] = st.at.LSN
		st.deletionsOf = st.at.Log
		st.deletions.NeededFrom = st.at.NeededFrom
	}
	if err := st.sync(ctx); err != nil {
		return err
	}
	return cmp.Or(st.s.checkPoint(ctx, st.at.From), st.s.checkPoint(ctx, st.at.To))
}

// startAtTail opens the stream at the ends of the chains.
func (st *prefixStream) startAtTail(ctx context.Context) error {
	if err := st.sync(ctx); err != nil {
		return err
	}
	if !st.follow {
		st.catchingUp = atTail
	}
	if err := st.noteEnds(ctx); err != nil {
		return err
	}
	scan, err := st.newScan(ctx, true)
	if err != nil {
		return err
	}
	st.at.From = scan.end
	return nil
}

// noteEnds notes where each log ends. Once compaction has passed the stream's point, nothing else tells that.
// It must come before the point is taken, so that no end lies after it. A stream that does not follow needs only
// the ends that its position keeps.
func (st *prefixStream) noteEnds(ctx context.Context) error {
	var logs []*fsm.Log
	st.s.eachLogUnder(st.scope.Prefix, func(m *fsm.Log) {
		if st.follow || compactedByKey(m) && len(logs) < api.PrefixPassedMax {
			logs = append(logs, m)
		}
	})
	var mu sync.Mutex
	lookUps, looking := errgroup.WithContext(ctx)
	lookUps.SetLimit(statesAtOnce)
	for _, m := range logs {
		lookUps.Go(func() error {
			end, err := st.s.knownEnd(looking, m.ID, 0)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				return unlessDeleted(err)
			}
			next := visibility.Stable(end.txns, m.First, end.lsn)
			st.next[m.ID] = next
			if compactedByKey(m) {
				st.notePassed(m, max(next, 1)-1)
			}
			return nil
		})
	}
	return lookUps.Wait()
}
