package reading

import (
	"cmp"
	"context"
	"maps"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// startAtEarliest opens the stream before all objects, and after the deletions so far.
func (st *prefixStream) startAtEarliest(ctx context.Context) error {
	if err := st.sync(ctx); err != nil {
		return err
	}
	st.at.FirstPass = true
	st.s.meta.View(func(m *fsm.State) {
		if st.scope.Level >= api.LevelExactPositions {
			st.at.From.History = historyOf(m, st.at.From)
			_, st.at.From.Deleted = fsm.Deletions(m)
		}
	})
	return nil
}

// startAt opens the stream at a position.
func (st *prefixStream) startAt(ctx context.Context, text string) (err error) {
	if st.at, err = st.scope.Decode(text); err != nil {
		return err
	}
	if st.at.From.Exact() || st.at.To.Exact() { // this node may not know the level yet
		st.scope.Level = api.LevelExactPositions
	}
	if st.at.Log != 0 {
		st.inRound = true
		st.catchingUp = resumingRound
	}
	maps.Copy(st.next, st.at.Next)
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
	scan, err := st.scanChains(ctx, true)
	if err != nil {
		return err
	}
	st.at.From = scan.end
	return st.noteEnds(ctx)
}

// noteEnds notes where the logs end for which the stream's point does not say enough. A transaction that is open comes whole,
// and a reader needs no earlier tombstone. A follower also keeps the ends that compaction would make it forget.
func (st *prefixStream) noteEnds(ctx context.Context) error {
	exact := st.at.From.Exact()
	all := exact && st.s.usesTransactions() || !exact && st.follow
	st.at.Inexact = !exact && !all
	st.tailEnds = make(map[fragment.LogID]fragment.LSN)
	keyed := 0
	wanted := func(m *fsm.Log) bool {
		if compactedByKey(m) {
			keyed++
		}
		needsEnd := all || compactedByKey(m) && (st.follow || exact && keyed <= api.PrefixPassedMax)
		return needsEnd && m.ID <= st.at.From.Log
	}
	return st.eachEnd(ctx, wanted, func(m *fsm.Log, stable, end fragment.LSN) {
		switch {
		case stable < end:
			st.next[m.ID] = stable
			st.list(m.ID, stable)
		case st.follow && (!exact || compactedByKey(m)):
			st.tailEnds[m.ID] = end
		}
		if compactedByKey(m) {
			st.notePassed(m, max(stable, 1)-1)
		}
	})
}

// listHeld lists the logs with open transactions, which an inexact position lacks. It comes before a round, and that round
// finds the markers of all others. So the position is exact after it.
func (st *prefixStream) listHeld(ctx context.Context) error {
	if !st.at.Inexact || st.heldListed || st.scope.Level < api.LevelExactPositions {
		return nil
	}
	if st.s.usesTransactions() {
		known := func(m *fsm.Log) bool { return m.ID <= st.at.From.Log }
		err := st.eachEnd(ctx, known, func(m *fsm.Log, stable, end fragment.LSN) {
			if stable < end {
				st.list(m.ID, cmp.Or(st.next[m.ID], stable))
			}
		})
		if err != nil {
			return err
		}
	}
	st.heldListed = true
	return nil
}

// eachEnd calls f for the wanted logs under the prefix, one at a time. stable is where the first open transaction begins.
func (st *prefixStream) eachEnd(ctx context.Context, wanted func(*fsm.Log) bool, f func(m *fsm.Log, stable, end fragment.LSN)) error {
	var logs []*fsm.Log
	st.s.eachLogUnder(st.scope.Prefix, func(m *fsm.Log) {
		if wanted(m) {
			logs = append(logs, m)
		}
	})
	var mu sync.Mutex
	lookUps, looking := errgroup.WithContext(ctx)
	lookUps.SetLimit(statesAtOnce)
	for _, m := range logs {
		lookUps.Go(func() error {
			end, err := st.s.knownEnd(looking, m.ID, 0)
			if err != nil {
				return unlessDeleted(err)
			}
			mu.Lock()
			defer mu.Unlock()
			f(m, visibility.Stable(end.txns, m.First, end.lsn), end.lsn)
			return nil
		})
	}
	return lookUps.Wait()
}
