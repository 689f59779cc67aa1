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
	var incomplete, intact []*remains
	for _, r := range all {
		_, there := a.state.Log(r.log.Base.ID())
		r.baseGone = r.log.Base != nil && !there
		if r.baseGone || r.whole() > r.log.First {
			incomplete = append(incomplete, r)
		} else {
			intact = append(intact, r)
		}
	}
	if len(incomplete) == 0 {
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
		owner, err := a.ownerOf(ctx, logs, l, &b.Base, incomplete, intact)
		if err != nil {
			return nil, err
		}
		if owner == nil {
			continue
		}
		if other := found[owner.log.ID]; other == nil || other.Log < l.ID {
			found[owner.log.ID] = &b.Base
			proven[owner.log.ID] = owner.proven
		}
	}
	for _, r := range incomplete {
		if b := found[r.log.ID]; b != nil && !proven[r.log.ID] {
			a.report.conflict("log %s (%d) gets the cleaned part in log %d, which ends where it begins and fits no other log: check its entries before LSN %d",
				r.log.Name, r.log.ID, b.Log, b.To)
		}
	}
	return found, nil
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
