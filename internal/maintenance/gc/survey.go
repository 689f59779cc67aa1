package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// A survey works out what a whole cycle would delete, and what each log takes of the bucket. It changes nothing.
//
// It joins two sources: the objects that are dead already (package collect), and a forecast of compaction (package
// compaction). A plan reads the head of every object that would go, as the cycle would; the usage takes their sizes from
// a listing. Those of the others come from the indexes.

const (
	readsAtOnce = 256
	// batchObjects is how many objects wait for their sizes together.
	batchObjects = 256
	// unreadMax is after how many failed reads in a row the store counts as down.
	unreadMax = 256
	// gapBytesMax is far more than a gap or a seal has.
	gapBytesMax = 4 << 10
	// skippedMax bounds the messages about damage.
	skippedMax = 100
)

// SurveySource is what a survey looks at.
type SurveySource struct {
	Store segment.Store
	// State is a private copy of the metadata, in which retention has trimmed the logs and
	// chains are retired, as at the start of a cycle.
	State *fsm.State
	// Copied names the committed metadata that State was made from.
	Copied checkpoint.ID
	// Uncut has what earlier surveys have read; it may be nil.
	Uncut *compaction.Uncut
	// Skipped says which logs retention could not examine.
	Skipped []string

	trashApart, merges bool // see compaction.Survey
}

// Survey calls each for every object that a whole cycle would delete.
func Survey(ctx context.Context, src SurveySource, each func(api.Garbage) error) (p api.GCPlan, err error) {
	src.merges = true
	p.Skipped, err = walkSurvey(ctx, src, nil, func(o surveyedObject) error {
		if o.Fate == compaction.Kept {
			return nil
		}
		p.Objects, p.Bytes, p.CopiedBytes = p.Objects+1, p.Bytes+o.size, p.CopiedBytes+o.rewritten
		return each(api.Garbage{Key: o.Key, Reason: string(o.Fate), Bytes: o.size, CopiedBytes: o.rewritten})
	})
	return p, err
}

// surveyedObject is a forecast with the object's size, which is exact unless the object is kept.
type surveyedObject struct {
	compaction.Forecast
	size uint64
	// rewritten is how much of it the cycle would write again.
	rewritten uint64
}

// surveyWalker hands objects to visit in order, once their sizes are known.
type surveyWalker struct {
	SurveySource
	listed  listedSizes
	unread  int // failed reads of objects in a row
	visit   func(surveyedObject) error
	batch   []surveyedObject
	skipped []string
	renewed []checkpoint.ID // a cycle leaves two checkpoints, in place of these
}

// walkSurvey visits the objects that hold entries or indexes, and all garbage. It returns messages
// about what it could not judge.
func walkSurvey(ctx context.Context, src SurveySource, listed listedSizes, visit func(surveyedObject) error) (skipped []string, err error) {
	w := &surveyWalker{SurveySource: src, listed: listed, visit: visit}
	chains := compaction.Survey{
		Store: src.Store, State: src.State, Uncut: src.Uncut, Applied: src.Copied.Index, Damaged: w.skip, TrashApart: src.trashApart, Merges: src.merges,
		Visit: func(f compaction.Forecast) error { return w.add(ctx, f) },
	}
	for c := range src.State.Chains() {
		if err := chains.Chain(ctx, c); err != nil {
			return nil, err
		}
	}
	checkpoints, err := checkpoint.List(ctx, src.Store)
	if err != nil {
		return nil, err
	}
	w.renewed = checkpoints[max(len(checkpoints)-2, 0):]
	for o, err := range collect.Garbage(ctx, src.Store, src.State) {
		if _, lost := errors.AsType[*collect.IndexError](err); lost {
			w.skip(err)
			continue
		}
		if err == nil {
			err = w.add(ctx, compaction.Forecast{Key: o.Key, Fate: compaction.Fate(o.Reason)})
		}
		if err != nil {
			return nil, err
		}
	}
	if err := w.flush(ctx); err != nil || len(w.skipped) == 0 {
		return src.Skipped, err
	}
	// What looks like damage may have been collected since the metadata were copied.
	if err := checkpoint.CheckFresh(ctx, src.Store, src.Copied); err != nil {
		return nil, fmt.Errorf("objects were missing during the survey: %w", err)
	}
	return append(w.skipped, src.Skipped...), nil
}

func (w *surveyWalker) skip(err error) {
	if len(w.skipped) < skippedMax {
		w.skipped = append(w.skipped, err.Error())
	}
}

func (w *surveyWalker) add(ctx context.Context, f compaction.Forecast) error {
	if w.batch = append(w.batch, surveyedObject{f, f.Bytes, f.Live}); len(w.batch) < batchObjects {
		return nil
	}
	return w.flush(ctx)
}

func (w *surveyWalker) flush(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(readsAtOnce)
	errs := make([]error, len(w.batch))
	for i := range w.batch {
		if o := &w.batch[i]; o.Fate != compaction.Kept {
			g.Go(func() error {
				errs[i] = w.measure(ctx, o)
				return context.Cause(ctx)
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, err := range errs {
		switch {
		case err != nil:
			if w.unread++; w.unread >= unreadMax {
				return err
			}
			w.skip(err)
		case w.batch[i].Fate != compaction.Kept:
			w.unread = 0
		}
	}
	for _, o := range w.batch {
		if err := w.visit(o); err != nil {
			return err
		}
	}
	w.batch = w.batch[:0]
	return nil
}

// measure sets the size of an object that would go, or finds that it stays.
func (w *surveyWalker) measure(ctx context.Context, o *surveyedObject) (err error) {
	size, deletable := w.listed.of(o.Key)
	mayBeFence := o.Fate == compaction.Fate(collect.OldRecord)
	if !deletable || mayBeFence || w.mayBeGap(o, size) {
		size, deletable, err = collect.Inspect(ctx, w.Store, w.State.Cluster().ID, o.Key)
	}
	if !deletable {
		o.Fate = compaction.Kept // a gap, a fence, or an object that is damaged, unreadable or gone
	}
	o.size = max(uint64(size), o.Live)
	if id, ok := checkpoint.ParseKey(o.Key); ok && slices.Contains(w.renewed, id) {
		o.rewritten = o.size
	}
	return err
}

// mayBeGap reports whether only its head tells an object from a gap or a seal. Sealers write those,
// so an open chain has none, and no index has slices of one.
func (w *surveyWalker) mayBeGap(o *surveyedObject, size int64) bool {
	e, _, err := fragment.ParseChainKey(o.Key)
	c, known := w.State.Chain(e)
	return err == nil && o.Bytes == 0 && size <= gapBytesMax && (!known || c.State != fsm.ChainOpen)
}
