package offline

import (
	"context"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/trash"
)

// A recovery undoes a cleaning whose base is damaged, as far as its originals are intact. Verification makes the same
// search, and so advises a recovery only if that helps.

// damagedBases returns the logs that store the lost pieces of some problems.
func (r *Report) damagedBases(chosen func(Problem) bool) (ids []fragment.LogID) {
	for _, p := range r.Problems {
		if p.PiecesTo != 0 && p.StoredBy != 0 && chosen(p) {
			ids = append(ids, p.StoredBy)
		}
	}
	return ids
}

// searchOriginals looks in the verified bucket for the originals of the bases that have no other repair.
func (v *verifier) searchOriginals(ctx context.Context) error {
	damaged := v.r.damagedBases(func(p Problem) bool { return p.Repair == RepairAccept })
	if len(damaged) == 0 || v.Bucket.run != nil { // a backup copy is mended from its cluster
		return nil
	}
	originals := new(copies.Originals)
	v.meta.inState(func(s *fsm.State) { originals = copies.NewOriginals(s, damaged) })
	undos, err := originals.Find(ctx, v.store, nil)
	for _, u := range undos {
		v.r.addOriginals(u, v.r.Bucket, u.InBucket)
	}
	return err
}

// searchOriginals looks for the originals of damaged bases that the bucket has only together with a backup. The report
// may come from another process, so the metadata are the bucket's. Nothing is collected before those have a base.
// It returns Backup.Restores.
func (r *Report) searchOriginals(ctx context.Context, url string, store, bucket segment.Store) ([][]string, error) {
	damaged := r.damagedBases(Problem.lacksCopy)
	if len(damaged) == 0 {
		return nil, nil
	}
	s, _, err := checkpoint.Newest(ctx, bucket)
	if err != nil && !errs.Damaged(err) {
		return nil, err
	}
	if s == nil { // that is a problem of its own, whose step comes first
		return nil, nil
	}
	undos, err := copies.NewOriginals(s, damaged).Find(ctx, bucket, store)
	if err != nil {
		return nil, err
	}
	for _, u := range undos {
		r.addOriginals(u, url, u.InBackup)
	}
	return r.restores(ctx, url, store, s)
}

// restores returns the commands that read what a backup has of the cleaned parts that have no repair.
func (r *Report) restores(ctx context.Context, url string, store segment.Store, s *fsm.State) (all [][]string, _ error) {
	damaged := r.damagedBases(func(p Problem) bool { return p.Repair == RepairAccept })
	if len(damaged) == 0 {
		return nil, nil
	}
	run, err := copies.OpenIntactRun(ctx, store)
	if run == nil {
		return nil, err
	}
	var names []string
	for _, id := range slices.Compact(slices.Sorted(slices.Values(damaged))) {
		users := slices.Collect(s.BaseUsers(id))
		for item, p := range s.TrashSharing(id) {
			if l := item.Logs[p].Log; l.Base.ID() == id {
				users = append(users, l)
			}
		}
		for _, l := range users {
			name, err := run.Restorable(ctx, l, r.lostOfCleaned(l))
			if err != nil {
				return nil, err
			}
			if name != "" {
				names = append(names, name)
			}
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		args := []string{"restore", name, "--from", url}
		if at := run.Run().Time; !at.IsZero() {
			args = append(args, "--at", at.UTC().Format(backup.TimeLayout))
		}
		all = append(all, append(args, "--as", strings.ReplaceAll(name, "~", "-")+"-restored")) // "~" marks a partition
	}
	return all, nil
}

// lostOfCleaned returns the ranges that a log has lost with blocks of its base. Without its key, that may be any.
func (r *Report) lostOfCleaned(l *fsm.Log) (lost []fsm.Range) {
	blocksLost := false
	for _, p := range r.Problems {
		blocksLost = blocksLost || p.StoredBy == l.Base.Log && p.PiecesFrom < l.Base.Directory
		if p.Log == l.ID && p.Attachment == 0 && p.From != 0 && p.From < l.First {
			lost = append(lost, fsm.Range{From: p.From, To: p.To})
		}
	}
	if len(lost) == 0 && blocksLost {
		return []fsm.Range{{From: l.Start(), To: l.First}}
	}
	return lost
}

// addOriginals makes a recovery the repair of a base, if a bucket has any of its originals.
func (r *Report) addOriginals(u copies.Undo, url string, keys []string) {
	if len(keys) == 0 {
		return
	}
	x := Intact{Log: u.Log.ID, Name: u.Log.Name, In: Location{url, keys[0]}, Objects: uint64(len(keys))}
	if u.Item != 0 {
		x.Name += trash.Mark
	}
	r.Intact = append(r.Intact, x)
	objects := make(map[string]bool)
	for _, p := range r.Problems {
		objects[p.Object] = objects[p.Object] || p.StoredBy == u.Damaged.Log
	}
	for i := range r.Problems {
		p := &r.Problems[i]
		ofCleanedPart := p.Log == u.Log.ID && p.Attachment == 0 && objects[p.Object]
		if p.lacksCopy() && (p.StoredBy == u.Damaged.Log || ofCleanedPart) {
			p.Repair = RepairRecover
		}
	}
}
