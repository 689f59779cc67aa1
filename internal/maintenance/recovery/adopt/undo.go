package adopt

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/trash"
)

// undoCleanings gives the logs whose base is damaged its originals back, as far as those are intact. The cleaner
// then makes a new base. A preview only reports that.
//
// Outdated metadata do not tell which chains are retired. They pause collection, so the next recovery can do it.
func (a *adoption) undoCleanings(ctx context.Context) error {
	if a.outdated() || a.in.Found.Store == nil {
		return nil
	}
	damaged, err := a.damagedBases(ctx)
	if err != nil {
		return err
	}
	undos, err := copies.NewOriginals(a.state, damaged).Find(ctx, a.in.Bucket, a.in.Found.Backup)
	if err != nil || len(undos) == 0 {
		return err
	}
	undone := withUndos(a.state, undos)
	if err := undone.Check(); err != nil {
		a.report.conflict("the originals of a damaged base do not fit the metadata, so it stays: %v", err)
		return nil
	}
	for _, u := range undos {
		a.report.CleaningsUndone = append(a.report.CleaningsUndone, nameOfUndone(u))
		if len(u.Lost) > 0 {
			a.report.CleaningsUndoneInPart = append(a.report.CleaningsUndoneInPart, nameOfUndone(u))
		}
	}
	a.report.CleaningsUndoneInPart = slices.Compact(slices.Sorted(slices.Values(a.report.CleaningsUndoneInPart)))
	a.report.CleaningsUndone = slices.Compact(slices.Sorted(slices.Values(a.report.CleaningsUndone)))
	a.undone = undos
	if a.in.Preview {
		return nil
	}
	a.state = undone
	return a.indexOriginals(ctx, undos)
}

func nameOfUndone(u copies.Undo) string {
	if u.Item != 0 {
		return u.Log.Name + trash.Mark
	}
	return u.Log.Name
}

// usedBases returns the oldest user of each base, which may be in the trash.
func (a *adoption) usedBases() map[fragment.LogID]*fsm.Log {
	users := make(map[fragment.LogID]*fsm.Log)
	for l := range chainmeta.LogsAndTrash(a.state) {
		if l.Base == nil {
			continue
		}
		if other := users[l.Base.Log]; other == nil || l.ID < other.ID {
			users[l.Base.Log] = l
		}
	}
	return users
}

// damagedBases reads every base, and returns those that lack a piece.
func (a *adoption) damagedBases(ctx context.Context) (damaged []fragment.LogID, _ error) {
	logs := a.sealedLogs()
	defer logs.close()
	for id, user := range a.usedBases() {
		next := fragment.LSN(1)
		if l, ok := a.state.Log(id); ok {
			for b, err := range logs.batches(ctx, l, next) {
				if err != nil {
					return nil, fmt.Errorf("read the base of log %s: %w", user.Name, err)
				}
				if b.from > next {
					break
				}
				next = b.to
			}
		}
		if next < user.Base.Tail {
			damaged = append(damaged, id)
		}
	}
	return damaged, nil
}

// withUndos returns a state with the records of undos. Their retired chains are in use again, as chains that were
// compacted and have lost all indexes.
func withUndos(s *fsm.State, undos []copies.Undo) *fsm.State {
	var chains []fsm.Chain
	for _, e := range chainsOf(undos) {
		old, ok := s.Chain(e)
		if !ok || !old.Retired {
			continue
		}
		c := *old
		c.Retired = false
		c.Cuts = []fragment.Cut{{From: 1, To: c.Seal.At, Index: reindex.MissingIndex(fragment.CompactedIndexKeys(e, noJob)[0])}}
		c.Seal.Index = reindex.MissingIndex(fragment.IndexKey(e, c.Seal.At, c.Seal.At, 0))
		chains = append(chains, c)
	}
	records := make(map[fragment.LogID][]*fsm.Log)
	for _, u := range undos {
		records[u.Item] = append(records[u.Item], u.Log)
		if u.Earlier != nil {
			records[0] = append(records[0], u.Earlier)
		}
	}
	return fsm.WithLogs(fsm.WithChains(s, chains), records)
}

// noJob is older than any compaction.
var noJob = fragment.Job{Incarnation: 1, Index: 1}

// reportUndoneLosses replaces the losses in the parts that were cleaned by what their originals lack. A preview still
// has the bases, and the search for losses does not find entries that have left no trace.
func (a *adoption) reportUndoneLosses() {
	r := a.report
	for _, u := range a.undone {
		var rest []LostRange
		for _, x := range r.Lost {
			if x.ID == u.Log.ID && x.From < u.Damaged.To {
				x.From = u.Damaged.To
				if x.To != 0 && x.To <= x.From {
					continue
				}
			}
			rest = append(rest, x)
		}
		for _, x := range u.Lost {
			rest = append(rest, LostRange{Name: nameOfUndone(u), ID: u.Log.ID, From: x.From, To: x.To})
		}
		r.Lost = rest
	}
	r.sortLost()
}

func chainsOf(undos []copies.Undo) (epochs []fragment.Epoch) {
	for _, u := range undos {
		for _, x := range u.Entries {
			epochs = append(epochs, x.Epoch)
		}
	}
	slices.Sort(epochs)
	return slices.Compact(epochs)
}

// indexOriginals takes the objects that only the backup has, and gives the originals rows. Until the metadata are
// stored, all that it writes is garbage.
func (a *adoption) indexOriginals(ctx context.Context, undos []copies.Undo) error {
	var keys []string
	for _, u := range undos {
		keys = append(keys, u.InBackup...)
	}
	slices.Sort(keys)
	if err := copies.Take(ctx, a.in.Found.Backup, a.in.Found.Store, a.in.Cluster, slices.Compact(keys)); err != nil {
		return fmt.Errorf("copy the originals of a base from the backup: %w", err)
	}
	for _, e := range chainsOf(undos) {
		if err := a.reindex(ctx, e); err != nil {
			return fmt.Errorf("undo a cleaning: %w", err)
		}
	}
	return nil
}

// reindex gives a sealed chain rows for all that the metadata need of it.
func (a *adoption) reindex(ctx context.Context, e fragment.Epoch) error {
	c, _ := a.state.Chain(e)
	q := reindex.ForReading(a.state, c)
	q.InMemory = false
	q.Incarnation = a.in.Incarnation
	q.Sealer = segment.Chain{Cluster: a.in.Cluster, Incarnation: a.in.Incarnation, Node: a.in.Node.Identity, Boot: 1, Nonce: a.in.Node.Nonce}
	rebuilt, _, err := reindex.Run(ctx, a.in.Found.Store, q)
	if err != nil {
		return err
	}
	if err := a.applyAll(rebuilt.Commands(c)); err != nil {
		return fmt.Errorf("replace the indexes of chain %d: %w", uint64(e), err)
	}
	return nil
}

// addMissingBases gives each base that has no log one whose entries are all lost. An operator can accept only a loss
// on a chain, so those logs are on a new one that has lost its only fragment.
func (a *adoption) addMissingBases(ctx context.Context) error {
	users := a.usedBases()
	maps.DeleteFunc(users, func(id fragment.LogID, _ *fsm.Log) bool {
		_, there := a.state.Log(id)
		return there
	})
	if len(users) == 0 || a.in.Preview || a.in.Found.Store == nil {
		return nil
	}
	e := a.state.HighestEpoch() + 1
	a.state = fsm.WithChains(a.state, []fsm.Chain{{
		Epoch: e, Node: a.in.Node.Identity, Boot: a.in.Node.Boot, Incarnation: a.in.Incarnation, Window: 1, Kind: fsm.KindObjects,
		State: fsm.ChainSealed, Seal: fsm.Seal{At: 2, Index: reindex.MissingIndex(fragment.IndexKey(e, 1, 2, 0))},
	}})
	for i, id := range slices.Sorted(maps.Keys(users)) {
		b := users[id].Base
		unused := a.state.HighestAttachment() - fragment.Attachment(i) // see attachmentsSkipped
		l := fsm.Log{
			ID: id, Name: fsm.BaseName(users[id].ID, uint64(id)), First: 1, Created: b.Time,
			Extents: []fsm.Extent{{Epoch: e, Attachment: unused, First: 1, End: b.Tail}},
			Config:  fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: b.Key},
		}
		if err := a.apply(fsm.NewAdoptLog(l)); err != nil {
			a.report.conflict("the base of log %s is lost, and only a trim can end that loss: %v", users[id].Name, err)
		}
	}
	return a.reindex(ctx, e)
}
