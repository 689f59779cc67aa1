package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact/base"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/segment"
)

// findBases returns, by log, the bases of the cleanings whose input is collected. Only the metadata and its name say
// whose a base is. One without a name counts if it fits exactly one log. Encrypted ones cannot be read here.
func (a *adoption) findBases(ctx context.Context, logs *sealedLogs, all []*remains) (map[fragment.LogID]*fragment.Base, error) {
	needed := false
	for _, r := range all {
		_, there := a.state.Log(r.log.Base.ID())
		r.baseGone = r.log.Base != nil && !there
		needed = needed || r.baseGone || r.whole() > r.log.First
	}
	if !needed {
		return nil, nil
	}
	found := make(map[fragment.LogID]*fragment.Base)
	proven := make(map[fragment.LogID]bool)
	for _, r := range all {
		l := r.log
		mayBeBase := fsm.IsBase(l.Name) || l.Name == substituteName(l.ID)
		if !mayBeBase || a.state.InUse(l.ID) || !l.Config.Key.IsZero() || r.whole() > 1 {
			continue
		}
		b := &base.Base{Base: fragment.Base{Log: l.ID, Tail: r.end}}
		b.Open = func(ctx context.Context, from, _ fragment.LSN) (base.Pieces, error) {
			return base.Pull(logs.Read(ctx, l, from), func(e positions.Entry) (fragment.LSN, []byte) { return e.LSN, e.Data }), nil
		}
		isBase, err := base.Recover(ctx, b, fragment.Micros(time.Now().UnixMicro()))
		if err != nil && !errs.Damaged(err) {
			return nil, fmt.Errorf("read log %s: %w", l.Name, err)
		}
		if !isBase {
			continue
		}
		owner, err := a.ownerOf(ctx, logs, l, &b.Base, all)
		if err != nil {
			return nil, err
		}
		if owner == nil || !owner.baseGone && owner.whole() == owner.log.First {
			continue
		}
		if other := found[owner.log.ID]; other == nil || other.Log < l.ID {
			found[owner.log.ID] = &b.Base
			proven[owner.log.ID] = owner.proven
		}
	}
	for _, r := range all {
		if b := found[r.log.ID]; b != nil && !proven[r.log.ID] {
			a.report.conflict("log %s (%d) gets the cleaned part in log %d, which ends where it begins and fits no other log: check its entries before LSN %d",
				r.log.Name, r.log.ID, b.Log, b.To)
		}
	}
	return found, nil
}

// baseOwner is a log that a base fits.
type baseOwner struct {
	*remains
	proven bool // by the base's name, or by the time of its last entry
}

// ownerOf returns the log that a base, which is stored in l, continues; nil if none or several fit. It prefers none of
// several, because a wrong choice would serve one log's entries as another's.
func (a *adoption) ownerOf(ctx context.Context, logs *sealedLogs, l *fsm.Log, b *fragment.Base, all []*remains) (*baseOwner, error) {
	named, hasName := dataOwner(l.Name)
	var owners []baseOwner
	for _, r := range all {
		fits := r.log.ID < l.ID && r.whole() <= b.To && b.To <= r.end && r.log.Start() < b.To && r.log.Config.Key.IsZero()
		if !fits || hasName && r.log.ID != named {
			continue
		}
		if hasName {
			return &baseOwner{r, true}, nil
		}
		same, known, err := logs.appendedAt(ctx, r.log, b.To-1, b.Appended)
		if err != nil {
			return nil, fmt.Errorf("compare log %s with the cleaned entries in log %s: %w", r.log.Name, l.Name, err)
		}
		mayBeCleaned := r.log.Config.Compaction.Enabled || r.baseGone || r.log.Name == substituteName(r.log.ID)
		if same || !known && mayBeCleaned {
			owners = append(owners, baseOwner{r, same})
		}
	}
	switch len(owners) {
	case 0:
		return nil, nil
	case 1:
		return &owners[0], nil
	}
	a.report.conflict("log %s holds the cleaned entries before LSN %d of another log, but %d logs fit, among them %s and %s",
		l.Name, b.To, len(owners), owners[0].log.Name, owners[1].log.Name)
	return nil, nil
}

// appendedAt reports whether a log's entry was appended at a time. That is not known if the entry is gone, unless it
// was the log's last on its chain.
func (s *sealedLogs) appendedAt(ctx context.Context, l *fsm.Log, lsn fragment.LSN, t fragment.Micros) (same, known bool, _ error) {
	extents := storedExtents(l)
	i := slices.IndexFunc(extents, func(x fragment.SharedExtent) bool { return x.First <= lsn && lsn < cmp.Or(x.End, fsm.NoEnd) })
	if i < 0 {
		return false, false, nil
	}
	x := extents[i]
	if last, ends := s.adoption.in.Found.Collected.LastAppend(x, lsn+1); ends {
		return last == t, true, nil
	}
	v, stored := s.viewOf(x.Epoch)
	if !stored {
		return false, false, nil
	}
	stay := segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}
	rows, err := s.reader.Rows(ctx, v, stay, lsn, 1)
	switch {
	case err != nil && !errs.Damaged(err):
		return false, false, err
	case err != nil, len(rows) == 0, rows[0].Lost:
		return false, false, nil
	case t < rows[0].TimeMin || t > rows[0].TimeMax: // this saves most reads
		return false, true, nil
	}
	batches, err := s.batchesOf(ctx, x.Epoch, stay, rows[0])
	for _, b := range batches {
		if b.From() <= lsn && lsn < b.To() {
			return b.FirstTime() <= t && t <= b.Time(), true, nil
		}
	}
	return false, false, err
}

// dataOwner returns the log that a base or the data of a snapshot is named after.
func dataOwner(name string) (fragment.LogID, bool) {
	rest, isBase := strings.CutPrefix(name, fsm.BasePrefix)
	if !isBase {
		return fsm.SnapshotOwner(name)
	}
	owner, _, _ := strings.Cut(rest, "/")
	id, err := strconv.ParseUint(owner, 10, 64)
	return fragment.LogID(id), err == nil
}

// nameDataLogs gives the found bases the name of one. Later steps delete the bases and snapshots that no log uses, so
// it makes ordinary logs of those that may stand for collected entries.
func (a *adoption) nameDataLogs(bases map[fragment.LogID]*fragment.Base, trimmed map[fragment.LogID]bool) error {
	for owner, b := range bases {
		if l, _ := a.state.Log(b.Log); !fsm.IsBase(l.Name) {
			if err := a.rename(l, fsm.BaseName(owner, uint64(l.ID))); err != nil {
				return err
			}
		}
	}
	for _, l := range slices.Collect(a.state.Logs(fsm.InternalPrefix)) {
		owner, isData := dataOwner(l.Name)
		replaced := fsm.IsBase(l.Name) && bases[owner] != nil
		if !isData || !trimmed[owner] || replaced || a.state.InUse(l.ID) {
			continue
		}
		a.report.conflict("log %s may hold a snapshot or the cleaned part of log %d, whose earlier entries are collected: it is called %s now", l.Name, owner, substituteName(l.ID))
		if err := a.rename(l, substituteName(l.ID)); err != nil {
			return err
		}
	}
	return nil
}

func (a *adoption) rename(l *fsm.Log, name string) error {
	renamed := *l.Unpacked()
	renamed.Name = name
	if err := a.remove(l); err != nil {
		return err
	}
	return a.put(renamed)
}
