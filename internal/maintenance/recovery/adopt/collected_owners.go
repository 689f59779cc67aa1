package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// baseOwner is a log that a base fits.
type baseOwner struct {
	*remains
	proven bool // by the base's name, or by the time of its last entry
}

// ownerOf returns the incomplete log that a base, which is stored in l, continues; nil if none does, or if it also fits
// another log. It prefers none of several, because a wrong choice would serve one log's entries as another's.
func (a *adoption) ownerOf(ctx context.Context, logs *sealedLogs, l *fsm.Log, b *fragment.Base, incomplete, intact []*remains) (*baseOwner, error) {
	owners, err := logs.appendOwners(ctx, nil, l, b, incomplete)
	if err == nil && len(owners) == 1 {
		owners, err = logs.appendOwners(ctx, owners, l, b, intact)
	}
	switch {
	case err != nil || len(owners) == 0:
		return nil, err
	case len(owners) == 1:
		return &owners[0], nil
	}
	a.report.conflict("a cleaned part (id %d), which ends before LSN %d, fits several logs, among them %s and %s",
		l.ID, b.To, owners[0].log.Name, owners[1].log.Name)
	return nil, nil
}

// appendOwners adds the candidates that a base fits, until there are two owners.
func (s *sealedLogs) appendOwners(ctx context.Context, owners []baseOwner, l *fsm.Log, b *fragment.Base, candidates []*remains) ([]baseOwner, error) {
	named, hasName := dataOwner(l.Name)
	user := s.adoption.state.BaseUser(l.ID)
	for _, r := range candidates {
		otherName := hasName && r.log.ID != named
		otherLineage := user != nil && !mayDescendFrom(user, r.log.ID)
		if !r.fits(b) || otherName || otherLineage {
			continue
		}
		if hasName {
			return append(owners, baseOwner{r, true}), nil
		}
		same, known, err := s.appendedAt(ctx, r.log, b.To-1, b.Appended) // a base ends with its last entry
		if err != nil {
			return nil, fmt.Errorf("compare log %s with the cleaned entries in log %s: %w", r.log.Name, l.Name, err)
		}
		mayBeCleaned := r.log.Config.Compaction.Enabled || r.baseGone || hasSubstituteName(r.log)
		if same || !known && mayBeCleaned {
			owners = append(owners, baseOwner{r, same})
		}
		if len(owners) == 2 {
			break
		}
	}
	return owners, nil
}

// fits reports whether a base is younger than the log, has its key, and ends where the log goes on without a gap.
func (r *remains) fits(b *fragment.Base) bool {
	continues := r.afterGaps() <= b.To && b.To <= r.end && r.log.Start() < b.To
	return r.log.ID < b.Log && continues && r.mayHaveKey(b.Key)
}

// mayHaveKey allows for a log whose key is unknown, because its attach records and all its entries are collected.
func (r *remains) mayHaveKey(key fragment.KeyID) bool {
	unknown := r.log.Config.Key.IsZero() && hasSubstituteName(r.log) && r.afterGaps() >= r.end
	return r.log.Config.Key == key || unknown
}

// mayDescendFrom allows for the oldest ancestors that a fork has forgotten.
func mayDescendFrom(l *fsm.Log, source fragment.LogID) bool {
	if l.Fork == nil {
		return false
	}
	known := l.Fork.Ancestors
	forgotten := len(known) == fsm.AncestorsMax && source < known[len(known)-1].Log
	return forgotten || slices.ContainsFunc(known, func(a fragment.Ancestor) bool { return a.Log == source })
}

// appendedAt reports whether a log has had an entry with an LSN and a time. That is not known if the entry is gone, unless
// the log's base ends with it, or the log does on some chain.
func (s *sealedLogs) appendedAt(ctx context.Context, l *fsm.Log, lsn fragment.LSN, t fragment.Micros) (same, known bool, _ error) {
	if l.Base != nil && l.Base.To == lsn+1 {
		return l.Base.Appended == t, true, nil
	}
	collected := s.adoption.in.Found.Collected
	var holder *fragment.SharedExtent
	for _, x := range chainmeta.StoredExtents(l) {
		if x.First > lsn+1 || cmp.Or(x.End, fsm.NoEnd) <= lsn {
			continue
		}
		if last, ends := collected.LastAppend(x, lsn+1); ends && last != 0 {
			return last == t, true, nil
		}
		if x.First <= lsn && !collected.IsRetired(x.Epoch) {
			holder = &x
		}
	}
	if holder == nil {
		return false, false, nil
	}
	same, known, err := s.storedAt(ctx, *holder, lsn, t)
	if errs.Damaged(err) || errs.Has[*keyError](err) {
		return false, false, nil
	}
	return same, known, err
}

// storedAt is appendedAt by the entries that are left of an extent.
func (s *sealedLogs) storedAt(ctx context.Context, x fragment.SharedExtent, lsn fragment.LSN, t fragment.Micros) (same, known bool, _ error) {
	v, stored := s.viewOf(x.Epoch)
	if !stored {
		return false, false, nil
	}
	stay := segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}
	rows, err := s.reader.Rows(ctx, v, stay, lsn, 1)
	if err != nil || len(rows) == 0 || rows[0].Lost {
		return false, false, err
	}
	if t < rows[0].TimeMin || t > rows[0].TimeMax { // this saves most reads
		return false, true, nil
	}
	batches, err := s.batchesOf(ctx, x.Epoch, stay, rows[0])
	for _, b := range batches {
		if lsn < b.From() || lsn >= b.To() {
			continue
		}
		if !b.Sparse() {
			return b.Time() == t, true, nil
		}
		b, err := s.decrypt(ctx, b, x.Log)
		if err != nil {
			return false, false, err
		}
		err = base.Walk(ctx, b, func(at fragment.LSN, appended fragment.Micros, _ fragment.Entry) bool {
			same = at == lsn && appended == t
			return at < lsn
		})
		return same, true, err
	}
	return false, false, err
}
