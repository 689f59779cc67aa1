package export

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// The last exported entry shows whether a recovery has given exported LSNs to new entries, but only while
// the log has it. So the destination remembers the incarnation of the cluster that its files agree with:
//
//	_wpd/incarnations/N-ID      the highest N counts; without any, it is the first incarnation
const incarnationsPrefix = "_wpd/incarnations/"

// ErrUnverified means that the cluster was recovered, and the log no longer has the entry that would show
// whether that kept all exported entries. See Config.AcceptRecovery.
var ErrUnverified = errors.New("the export may join two histories")

// comparison is the outcome of a checkHistory that has found no difference.
type comparison int

const (
	agrees comparison = iota
	postponed
	entryGone // trimmed, cleaned or lost
)

// checkRecovery is checkHistory, and lets no recovery pass in silence for want of an entry to compare.
func (x *Exporter) checkRecovery(ctx context.Context, bounds Range) (err error) {
	var id uint64
	if bounds.To > 1 {
		if id, err = x.cfg.Source.Incarnation(ctx); err != nil {
			return err
		}
	}
	found, err := x.checkHistory(ctx, bounds)
	if err != nil || found == postponed || id == 0 || id == x.incarnation {
		return err
	}
	n, known, err := x.dest.lastIncarnation(ctx)
	if err != nil {
		return err
	}
	if known != id {
		if err := x.admitRecovery(found); err != nil {
			return err
		}
		if err := x.dest.mark(ctx, fmt.Sprintf("%s%020d-%d", incarnationsPrefix, n+1, id)); err != nil {
			return err
		}
	}
	x.incarnation = id
	return nil
}

// admitRecovery refuses a recovery that neither a comparison nor the user vouches for.
func (x *Exporter) admitRecovery(found comparison) error {
	if found == agrees || x.cfg.AcceptRecovery {
		return nil
	}
	l := x.dest.layout()
	return fmt.Errorf("%w: the cluster was recovered, and the %s no longer has the last exported %s to compare. "+
		"If the recovery went back before it, export to a new destination", ErrUnverified, l.kind, l.name(x.dest.last.To-1))
}

func (d *destination) lastIncarnation(ctx context.Context) (n, id uint64, _ error) {
	prefix, id := d.ownKey(incarnationsPrefix), 1
	for key, err := range d.store.List(ctx, prefix, "") {
		if err != nil {
			return 0, 0, err
		}
		var number, named uint64
		if _, err := fmt.Sscanf(strings.TrimPrefix(key, prefix), "%d-%d", &number, &named); err == nil { // file managers leave others
			n, id = number, named
		}
	}
	return n, id, nil
}
