package adopt

import (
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
		owner := a.ownerOf(l, &b.Base, all)
		if owner == nil || !owner.baseGone && owner.whole() == owner.log.First {
			continue
		}
		if other := found[owner.log.ID]; other == nil || other.Log < l.ID {
			found[owner.log.ID] = &b.Base
		}
	}
	return found, nil
}

// ownerOf returns the log that a base, which is stored in l, continues; nil if none or several fit. A log that is
// known to be cleaned goes first, and then one whose last entry has the time of the base's.
func (a *adoption) ownerOf(l *fsm.Log, b *fragment.Base, all []*remains) *remains {
	named, hasName := dataOwner(l.Name)
	var cleaned, sameTime, others []*remains
	for _, r := range all {
		fits := r.log.ID < l.ID && r.whole() <= b.To && b.To <= r.end && r.log.Start() < b.To && r.log.Config.Key.IsZero()
		if !fits || hasName && r.log.ID != named {
			continue
		}
		last, _ := r.log.Last()
		appended, endsWithBase := a.in.Found.Collected.LastAppend(fragment.SharedExtent{Log: r.log.ID, Epoch: last.Epoch}, b.To)
		switch {
		case hasName:
			return r
		case endsWithBase && appended != b.Appended:
		case r.log.Config.Compaction.Enabled || r.baseGone:
			cleaned = append(cleaned, r)
		case endsWithBase:
			sameTime = append(sameTime, r)
		case r.log.Name == substituteName(r.log.ID) && r.whole() == b.To:
			others = append(others, r)
		}
	}
	for _, best := range [][]*remains{cleaned, sameTime, others} {
		if len(best) == 1 {
			return best[0]
		}
		if len(best) > 1 {
			a.report.conflict("log %s holds the cleaned entries before LSN %d of another log, but %d logs fit, among them %s and %s",
				l.Name, b.To, len(best), best[0].log.Name, best[1].log.Name)
			break
		}
	}
	return nil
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
