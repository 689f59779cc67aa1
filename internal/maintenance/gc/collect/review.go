package collect

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// indexCacheBytes bounds the decoded indexes in which a review finds the rows of bases.
const indexCacheBytes = 24 << 20

// Review applies the guard to all garbage of a state, before any of it is deleted. A backup needs that: after a loss
// it keeps its earlier runs whole, where a cluster keeps only the garbage of one chain.
type Review struct {
	Store segment.Store // has the replacements
	State *fsm.State    // names them
	Since *fsm.State    // an earlier state whose garbage is gone; nil: none is known
	// Latest is the cluster's state. It says which entries are still needed, and which losses are accepted.
	Latest *fsm.State
	// Waiver knows of further losses that no longer count.
	Waiver Waiver
	// LostRows makes the lost rows of the new cuts count as losses.
	LostRows bool
	// Everything makes it read all needed entries of State's cuts, and not only the replacements.
	Everything bool
}

// Waiver says whether a loss would keep nothing from being deleted. Safe for concurrent use.
type Waiver interface {
	WaivesIndex(e fragment.Epoch, key string) bool
	WaivesRow(e fragment.Epoch, row chainmeta.Row) bool
}

// FirstLoss returns the key of a replacement that is damaged or missing; "" if the dead objects may go.
// holder has those objects. It goes through them only as long as some base is unread.
func (r *Review) FirstLoss(ctx context.Context, holder segment.Store, dead iter.Seq2[Object, error]) (string, error) {
	indexes := segment.NewReader(r.Store, segment.NewCache(indexCacheBytes), nil)
	defer indexes.Close()
	k := r.newCheck(indexes)
	err := r.checkNew(ctx, k)
	if err == nil {
		err = r.checkOlderBases(ctx, k, holder, dead)
	}
	if lost, ok := errors.AsType[*lostError](err); ok {
		return lost.key, nil
	}
	return "", err
}

// newCheck returns a check for which the metadata stand still.
func (r *Review) newCheck(indexes *segment.Reader) *check {
	c := Collector{Guard: &Guard{
		View:    func(f func(*fsm.State)) { f(r.State) },
		Confirm: func(context.Context) error { return nil },
		Pace:    func(context.Context, int) error { return nil },
		Rows: func(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error) {
			return r.baseRows(ctx, indexes, log, from, most)
		},
	}}
	k := c.newCheck(r.Store, r.State)
	k.review = r
	k.latest = func(f func(*fsm.State)) { f(r.Latest) }
	k.since = r.firstJob
	return k
}

// firstJob returns the first compaction of a chain that can have ended after r.Since.
func (r *Review) firstJob(e fragment.Epoch) fragment.Job {
	if r.Since == nil {
		return fragment.Job{}
	}
	was, known := r.Since.Chain(e)
	if !known {
		return fragment.Job{}
	}
	return FirstJobAfter(r.Since, was)
}

// FirstJobAfter returns the first compaction of a chain that can end after a state.
func FirstJobAfter(s *fsm.State, c *fsm.Chain) fragment.Job {
	return chainMark{chainVersion: versionOf(c)}.firstJob(checkpoint.Of(s))
}

// checkNew reads the compacted cuts and the bases that r.Since lacks. The runs from before them are about to go,
// whether or not their originals are dead yet.
func (r *Review) checkNew(ctx context.Context, k *check) error {
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(chainsAtOnce)
	for c := range r.State.Chains() {
		since := k.since(c.Epoch)
		for _, cut := range chainmeta.AllCuts(c) {
			if r.Everything && cut.Index.Key != "" || compactedSince(cut, since) {
				g.Go(func() error { return k.checkCut(reading, c.Epoch, cut, since) })
			}
		}
	}
	for _, user := range k.bases.all {
		if r.Since == nil || !r.Since.InUse(user.Base.Log) {
			g.Go(func() error { return k.bases.checkLog(reading, user) })
		}
	}
	return g.Wait()
}

// checkOlderBases reads the bases that may have replaced entries of the dead objects.
func (r *Review) checkOlderBases(ctx context.Context, k *check, holder segment.Store, dead iter.Seq2[Object, error]) error {
	if k.bases.allRead() {
		return nil
	}
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(deletesAtOnce)
	for o, err := range dead {
		if errs.Has[*IndexError](err) && errs.Damaged(err) { // no sweep deletes the objects of that cut
			continue
		}
		if err != nil {
			return errors.Join(g.Wait(), err)
		}
		if reading.Err() != nil || k.bases.allRead() {
			break
		}
		if at, _ := placeOf(o.Key); !at.hasEntries || o.Reason == Orphan {
			continue
		}
		g.Go(func() error {
			x, err := checked.Read(reading, holder, checked.Parse(r.State.Cluster().ID, o.Key), checked.Directory)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return k.bases.checkDirectory(reading, x.Directory, err)
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// includes reports whether a review reads a row that is in no new pack. A sweep, for which r is nil, reads none.
func (r *Review) includes(row fragment.Row) bool {
	if r == nil {
		return false
	}
	if row.Lost {
		return r.LostRows
	}
	return r.Everything
}

// baseRows is Guard.Rows without a node.
func (r *Review) baseRows(ctx context.Context, indexes *segment.Reader, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error) {
	end := userOf(r.State, log).Base.Tail
	l, _ := r.State.Log(log)
	x, _ := l.ExtentAt(from)
	c, known := r.State.Chain(x.Epoch)
	if !known {
		return nil, nil
	}
	view := segment.View{
		Chain:    chainmeta.Chain(r.State.Cluster().ID, c),
		Cuts:     c.Cuts,
		Sealed:   chainmeta.Sealed(c),
		Attached: func() []segment.Stay { return chainmeta.Attachments(r.State, c.Epoch) },
	}
	stay := segment.Stay{Log: log, Attachment: x.Attachment, First: x.First}
	rows, err := indexes.Rows(ctx, view, stay, from, most)
	if err == nil && len(rows) == 0 && view.Sealed == nil {
		rows, err = r.tailRows(ctx, c, x.Attachment, fsm.Range{From: from, To: end})
	}
	notFound := errs.Damaged(err) || err == nil && len(rows) == 0
	if notFound && !r.Latest.InUse(log) { // a lost row lets the Waiver decide
		return []fragment.Row{{First: from, Count: uint64(end - from), Lost: true}}, nil
	}
	return rows, err
}

// tailRows returns the consecutive rows of some entries that lie behind the last cut of an unsealed chain.
func (r *Review) tailRows(ctx context.Context, c *fsm.Chain, a fragment.Attachment, wanted fsm.Range) (rows []fragment.Row, _ error) {
	chain := chainmeta.Chain(r.State.Cluster().ID, c)
	for x, err := range segment.ScanRange(ctx, r.Store, chain, chainmeta.CutsEnd(c), math.MaxUint64, segment.ScanOptions{}) {
		if err != nil || errors.Is(x.Damage, fs.ErrNotExist) {
			return rows, err
		}
		if x.Damage != nil { // if it had some of the entries, no later slice follows on
			continue
		}
		for _, s := range x.Directory.Slices {
			if s.Attachment == a && s.First == wanted.From {
				rows = append(rows, s.Row(fragment.ObjectID{N: x.N}))
				wanted.From = s.End()
			}
		}
		if wanted.From >= wanted.To {
			break
		}
	}
	return rows, nil
}
