package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/visibility"
)

// uncleaned returns the first LSN that is read from the log's extents.
func (l *Log) uncleaned() fragment.LSN {
	if l.Base != nil {
		return l.Base.To
	}
	return l.First
}

// baseOf returns a reader of a log's base. Its errors include checkpoint.ErrStale.
func (b *Bucket) baseOf(l *Log) *base.Base {
	return b.reader(l).Base(l.Base)
}

// enterCleaned prepares a read that goes on in the log's cleaned part.
func (r *reading) enterCleaned(ctx context.Context, o ReadOptions) error {
	l := r.log
	if r.next >= r.to && r.last == 0 {
		return nil
	}
	if part := l.Import.CleanedWith(l.Base, l.First).Before(l.End); o.Cleaning != nil && r.next < part.To {
		*o.Cleaning = api.CleaningInfo{To: part.To, DroppedTombstone: part.Dropped}
	}
	if !l.Base.Holds(r.next) {
		return nil
	}
	if dense := uint64(l.End - l.Base.To); r.last > dense {
		from, err := r.bucket.baseOf(l).Last(ctx, r.last-dense)
		if err != nil {
			return err
		}
		r.next, r.last = max(from, l.First), 0
	}
	r.to = visibility.EndAfterCleaning(r.to, l.Base.To, o.To)
	return nil
}

// baseViewsMax bounds the newer views of the bucket in which one log's base is sought.
const baseViewsMax = 10

// base checks a log's base. If a collection overtakes that, it checks the base that the log has by then.
func (v *verifier) base(ctx context.Context, l *Log) error {
	v.nameBase(l)
	view := v.Bucket
	err := checkpoint.ErrStale // newer metadata would vouch for the older ones that l comes from
	if v.meta.id == v.surveyed {
		err = v.baseIn(ctx, view, l)
	}
	// The scrub of one chain opens no new view, because that reads all chains. Its next pass checks the base.
	for views := 0; isStale(err) && v.opts.Chain == 0 && views < baseViewsMax; views++ {
		if view, err = v.reopen(ctx, view); err != nil {
			return err
		}
		if l = view.logByID(l.ID); l == nil || l.Base == nil {
			return nil
		}
		v.nameBase(l)
		err = v.baseIn(ctx, view, l)
	}
	switch {
	case !isStale(err):
		return err
	case v.opts.Chain == 0 && v.r.OK():
		return fmt.Errorf("collection overtook the check of log %s %d times; verify again after wpd gc pause: %w", l.Name, baseViewsMax, err)
	}
	v.r.note(Problem{Kind: NoteOpen, Object: fragment.ChainsPrefix(), Log: l.ID, Name: l.Name, Detail: "its base was collected or moved meanwhile, and was not compared with its directory"})
	return nil
}

// nameBase reports the problems of a log's base under the log's name.
func (v *verifier) nameBase(l *Log) {
	v.r.giveToCleaned(func(base fragment.LogID) (fragment.LogID, string) {
		if base != l.Base.Log {
			return 0, ""
		}
		return l.ID, l.Name
	})
}

// baseIn checks the blocks of a log of view against their directory, and says which of the log's own LSNs a damaged
// base has lost. The check of the chains has reported the damage itself. Errors: checkpoint.ErrStale; the store's.
func (v *verifier) baseIn(ctx context.Context, view *Bucket, l *Log) error {
	lost, entries, err := view.baseOf(l).Check(ctx, l.ID)
	if len(lost) > 0 || errors.Is(err, fragment.ErrCorrupt) {
		err = cmp.Or(view.checkFresh(ctx), err)
	}
	switch _, keyless := errors.AsType[*keyError](err); {
	case keyless, isNewer(err): // the check of the chains has reported that
		return nil
	case isStale(err):
		return err
	case errors.Is(err, fragment.ErrCorrupt):
		v.problem(v.directoryProblem(l, err))
		return nil
	}
	v.counting(entries, func() {
		for _, x := range lost {
			if x.To > l.First {
				v.lostToCleaned(l, Problem{
					Kind: kindOf(x.Err), Object: x.Object, Log: l.ID, Name: l.Name, From: max(x.From, l.First), To: x.To,
					Detail: "the entries that compaction by key had kept of these LSNs are lost",
				})
			}
		}
	})
	return err
}

// directoryProblem blames a base's directory for disagreeing with the blocks. The blocks describe themselves, so an
// operator who accepts the directory's loss gives up no entry.
func (v *verifier) directoryProblem(l *Log, err error) Problem {
	p := Problem{Kind: KindMismatch, Object: fragment.ChainsPrefix(), Log: l.ID, Name: l.Name, Detail: err.Error()}
	v.meta.inState(func(s *fsm.State) {
		stored, ok := s.Log(l.Base.Log)
		if !ok {
			return
		}
		if x, ok := stored.ExtentAt(l.Base.Directory); ok {
			p.Object = fragment.ChainPrefix(x.Epoch)
			p.Attachment = x.Attachment
			p.PiecesFrom, p.PiecesTo = l.Base.Directory, min(l.Base.Tail, cmp.Or(x.End, fsm.NoEnd))
			p.Detail += "; only the base's directory is given up if you accept this"
		}
	})
	return p
}

// lostToCleaned reports LSNs of a log that are lost with pieces of its base. An operator accepts the loss of the
// pieces, so these are accepted if all of those are.
func (v *verifier) lostToCleaned(l *Log, p Problem) {
	// Without an object, only the problem of the pieces tells the repair.
	if i := slices.IndexFunc(v.r.Problems, func(x Problem) bool { return x.StoredBy == l.Base.Log }); i >= 0 && !holdsEntries(p.Object) {
		p.Chain, p.Repair = v.r.Problems[i].Chain, v.r.Problems[i].Repair
	}
	p = p.classified()
	piecesAccepted := false
	v.meta.inState(func(s *fsm.State) {
		stored, ok := s.Log(l.Base.Log)
		piecesAccepted = ok && len(fsm.AcceptedLosses(s, stored)) > 0
	})
	switch {
	case v.opts.Chain != 0 && p.Chain != v.opts.Chain:
	case v.unaccepted[l.Base.Log]:
		v.r.problem(p)
	case piecesAccepted:
		v.r.accepted(p)
	default:
		v.problem(p)
	}
}
