package export

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
)

// A tombstone that expires before a run reads it leaves its key's old value in the files for good.
// The destination remembers that, so that every later run says it too:
//
//	_wpd/expired/missed-LSN     tombstones up to this LSN may be missing
//	_wpd/expired/accepted-LSN   the user has accepted that, up to this LSN
//	_wpd/expired/before-LSN     those up to this LSN were cleaned before the first file, so it has none of their values
const expiredPrefix = "_wpd/expired/"

// expired has the highest LSN of each kind of record.
type expired struct{ before, missed, accepted wpd.LSN }

func (x *Exporter) listExpired(ctx context.Context) error {
	if x.dest.claims == 0 {
		return nil
	}
	prefix, e := x.dest.ownKey(expiredPrefix), &x.dest.expired
	for key, err := range x.dest.store.List(ctx, prefix, "") {
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(key, prefix)
		x.dest.holes.parse(name)
		kind, digits, _ := strings.Cut(name, "-")
		switch n, err := strconv.ParseUint(digits, 10, 63); {
		case err != nil: // a hole, or what a file manager has left
		case kind == "before":
			e.before = max(e.before, wpd.LSN(n))
		case kind == "missed":
			e.missed = max(e.missed, wpd.LSN(n))
		case kind == acceptedKind:
			e.accepted = max(e.accepted, wpd.LSN(n))
		}
	}
	x.warnOfDeletions()
	return nil
}

// checkingDeletions calls write, which exports r. It warns if tombstones have expired whose values may be in the files.
func (x *Exporter) checkingDeletions(ctx context.Context, r Range, write func() error) error {
	e := &x.dest.expired
	note := func(kind string, highest *wpd.LSN, dropped wpd.LSN) error {
		if dropped < r.From || dropped <= max(e.before, *highest) {
			return nil
		}
		if err := x.markExpired(ctx, kind, dropped); err != nil {
			return err
		}
		*highest = dropped
		x.warnOfDeletions()
		return nil
	}
	before, err := x.cfg.Source.Cleaned(ctx)
	gone := before.DroppedTombstone
	if len(x.dest.files) == 0 && before.To > 0 {
		gone = max(gone, before.To-1) // a cleaned part has no value before a tombstone
	}
	if err == nil && gone >= r.From {
		err = x.dest.checkCurrent(ctx) // another run may have read them in time
	}
	switch {
	case err != nil:
	case len(x.dest.files) == 0:
		err = note("before", &e.before, gone)
	case x.dest.files[0].From < r.From:
		err = note("missed", &e.missed, gone)
	}
	if err != nil {
		return err
	}
	x.metCleaned = false
	if err := write(); err != nil || !x.metCleaned {
		return err
	}
	after, err := x.cfg.Source.Cleaned(ctx)
	if err != nil {
		return err
	}
	x.cleanedTo = max(x.cleanedTo, after.To)
	if after.DroppedTombstone <= before.DroppedTombstone {
		return nil
	}
	return note("missed", &e.missed, after.DroppedTombstone)
}

func (x *Exporter) markExpired(ctx context.Context, kind string, upTo wpd.LSN) error {
	return x.dest.mark(ctx, fmt.Sprintf("%s%s-%020d", expiredPrefix, kind, upTo))
}

// checkMissed returns ErrMissedDeletions, unless this run or an earlier one accepts them.
func (x *Exporter) checkMissed(ctx context.Context) error {
	switch e := x.dest.expired; {
	case e.missed <= e.accepted:
		return nil
	case x.cfg.AllowIncomplete:
		return x.markExpired(ctx, acceptedKind, e.missed)
	}
	return ErrMissedDeletions
}

func (x *Exporter) warnOfDeletions() {
	if missed, l := x.dest.expired.missed, x.dest.layout(); missed > 0 {
		warning := fmt.Errorf("%w: tombstones up to %s expired before it read them; "+
			"for a table, export to a new destination, and run more often than the %s's --tombstone-age", ErrMissedDeletions, l.name(missed), l.kind)
		x.once(warning.Error(), warning)
	}
}
