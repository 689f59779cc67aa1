package backup

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// KeptNeeds finds out whether a kept run needs a lost object whose entries were trimmed or deleted later.
// What logs need of an object only shrinks, so the oldest run that has the object decides.
// The zero value is ready for one copy, and is safe for concurrent use.
type KeptNeeds struct {
	mu     sync.Mutex
	newest *record // nil until the runs are listed
	keys   []runKey
	runs   map[uint64]*record // those that were read, by number
	state  *fsm.State         // of the run that has decided last
}

// Find returns a run of the view's copy that needs some entries of an object, or cannot be read and so may need them.
// A pinned view has no other runs.
func (n *KeptNeeds) Find(ctx context.Context, v *View, key string, entries []LostEntries) (_ RunInfo, found bool, _ error) {
	if v.pinned {
		return RunInfo{}, false, nil
	}
	return n.find(ctx, v.Store, key, entries)
}

func (n *KeptNeeds) find(ctx context.Context, store segment.Store, key string, entries []LostEntries) (_ RunInfo, found bool, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.newest == nil {
		err := withRuns(ctx, store, func(r *record, keys []runKey) error {
			n.newest = r
			n.keys = keys
			n.runs = make(map[uint64]*record)
			return nil
		})
		if err != nil {
			return RunInfo{}, false, fmt.Errorf("list the runs that may need %s: %w", key, err)
		}
	}
	i, err := n.oldestWith(ctx, store, key)
	if i == len(n.keys) {
		return RunInfo{}, false, nil
	}
	k := n.keys[i]
	if err == nil && (n.state == nil || n.state.AppliedIndex() != k.index) {
		n.state, err = checkpoint.Read(ctx, store, n.runs[k.number].checkpoint(), nil)
	}
	run := RunInfo{Time: k.time, RaftIndex: k.index}
	switch {
	case errs.Damaged(err) || errs.Has[*fragment.VersionError](err):
		return run, true, nil
	case err != nil:
		return RunInfo{}, false, fmt.Errorf("find out whether %s needs %s: %w", run, key, err)
	}
	return run, needsAny(n.state, entries), nil
}

// oldestWith returns the position in n.keys of the oldest run that has an object; len(n.keys) if none has it.
// With an error, it returns that of the run that it could not read.
func (n *KeptNeeds) oldestWith(ctx context.Context, store segment.Store, key string) (int, error) {
	from, to := 0, len(n.keys)
	for from < to {
		i := (from + to) / 2
		k := n.keys[i]
		if n.runs[k.number] == nil {
			run, err := n.newest.readRun(ctx, store, k)
			if err != nil {
				return i, err
			}
			n.runs[k.number] = run
		}
		if n.runs[k.number].uncommitted(key) {
			from = i + 1
		} else {
			to = i
		}
	}
	return from, nil
}

// needsAny reports whether a log, a fork or an item of the trash needs any of some entries.
func needsAny(s *fsm.State, entries []LostEntries) bool {
	return slices.ContainsFunc(entries, func(x LostEntries) bool {
		return fsm.Union(s.Uses(x.Log, x.Attachment)).Count(x.From, x.To) > 0
	})
}

// EntriesOf returns the entries of an index's row.
func EntriesOf(e fragment.Epoch, log fragment.LogID, a fragment.Attachment, r fragment.Row) LostEntries {
	return LostEntries{e, log, fsm.LostEntries{Attachment: a, From: r.First, To: r.End()}}
}

// isUnneeded reports whether an index has rows for an object, and neither this run nor one of the target's history
// needs any of them. As for verification, the loss of such an object is no damage.
func (p *pass) isUnneeded(ctx context.Context, o chainmeta.Object) (bool, error) {
	var entries []LostEntries
	for _, r := range o.Rows {
		if r.Lost {
			return false, nil
		}
		entries = append(entries, EntriesOf(o.Epoch, r.Log, r.Attachment, r.Row))
	}
	if len(entries) == 0 || needsAny(p.state, entries) {
		return false, nil
	}
	if p.begun.History == nil || p.begun.Backup == nil {
		return true, nil
	}
	// Collection is the likely reason of the loss, and cheaper to rule out.
	if err := p.checkFresh(ctx); err != nil {
		return false, err
	}
	_, needed, err := p.keptNeeds.find(ctx, p.Target, o.Key(), entries)
	return err == nil && !needed, err
}
