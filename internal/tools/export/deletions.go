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
//	_wpd/expired/before-LSN     those up to this LSN had expired before the first file, with their values
const expiredPrefix = "_wpd/expired/"

// expired has the highest LSN of each kind of record.
type expired struct{ before, missed wpd.LSN }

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
		if err := x.dest.mark(ctx, fmt.Sprintf("%s%s-%020d", expiredPrefix, kind, dropped)); err != nil {
			return err
		}
		*highest = dropped
		x.warnOfDeletions()
		return nil
	}
	before, err := x.cfg.Source.Cleaned(ctx)
	if err == nil && before.DroppedTombstone >= r.From {
		err = x.dest.checkCurrent(ctx) // another run may have read them in time
	}
	switch {
	case err != nil:
	case len(x.dest.files) == 0:
		err = note("before", &e.before, before.DroppedTombstone)
	case x.dest.files[0].From < r.From:
		err = note("missed", &e.missed, before.DroppedTombstone)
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

func (x *Exporter) warnOfDeletions() {
	if missed, l := x.dest.expired.missed, x.dest.layout(); missed > 0 {
		warning := fmt.Errorf("%w: tombstones up to %s expired before it read them; "+
			"for a table, export to a new destination, and run more often than the %s's --tombstone-age", ErrMissedDeletions, l.name(missed), l.kind)
		x.once(warning.Error(), warning)
	}
}
