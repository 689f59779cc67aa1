package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// RunCheck takes what CheckOlderRuns finds. Its calls do not overlap.
type RunCheck struct {
	Read func(bytes int64) // gets the size of each object that was read
	// Damaged gets each object that cannot be used, once, with the newest run that needs it. run is zero if
	// the object is about the history as a whole.
	Damaged func(key string, err error, run RunInfo)
	// Known gets those objects in place of Damaged that a run has reported, and that nothing can repair. It may be nil.
	Known func(key string, err error, run RunInfo)
}

// CheckOlderRuns checks what the runs of a history need besides the objects of the last one. It reads each of those
// objects once, so its work follows the size of the copy. It returns how many runs the copy has; 0 if it has no
// history, or if the view is pinned.
func (v *View) CheckOlderRuns(ctx context.Context, out RunCheck) (runs int, err error) {
	if r := v.record.Load(); v.pinned || !r.isCopy() || r.History == nil {
		return 0, nil
	}
	var newest *record
	var keys []runKey
	err = withRuns(ctx, v.Store, func(r *record, all []runKey) error {
		newest, keys = r, all
		return nil
	})
	if err != nil {
		return 0, err
	}
	if n := newest.missingRuns(keys[0], len(keys)); n > 0 {
		out.Damaged(runsPrefix, &MissingRunsError{n}, RunInfo{})
	}
	c, err := newRunChecker(ctx, v.Store, out)
	if err != nil {
		return 0, err
	}
	for i, k := range slices.Backward(keys) {
		c.onlyNotes = i == len(keys)-1
		switch err := c.checkRun(ctx, v.Store, newest, k); {
		case errors.Is(err, ErrRunGone): // and so are the older ones
			return len(keys) - i - 1, nil
		case err != nil:
			return 0, err
		}
	}
	return len(keys), nil
}

// MissingRunsError means that objects which describe the runs of a history are gone.
type MissingRunsError struct{ Runs uint64 }

func (e *MissingRunsError) Error() string {
	return fmt.Sprintf("runs of the history whose object is missing, so that they cannot be chosen: %d", e.Runs)
}

// runChecker walks the runs from the newest to the oldest. One goroutine walks, and hands the objects to workers.
type runChecker struct {
	out    RunCheck
	mu     sync.Mutex      // held during the calls of out
	marked map[string]bool // read-only
	mender *pass           // replaces what is damaged; may be nil

	// What was met in a newer run.
	cuts    map[fragment.Cut]bool
	objects *objectSet
	parts   map[string]bool // whether each is intact, by the key of the first copy

	// Of the run that is being walked.
	onlyNotes bool // the caller checks its objects
	view      *View
	cluster   fragment.ClusterID
	workers   *errgroup.Group
	memory    *semaphore.Weighted
}

func newRunChecker(ctx context.Context, store segment.Store, out RunCheck) (*runChecker, error) {
	marked, err := readMarks(ctx, store)
	return &runChecker{out: out, marked: marked, cuts: make(map[fragment.Cut]bool), objects: &objectSet{}, parts: make(map[string]bool)}, err
}

func (c *runChecker) checkRun(ctx context.Context, store segment.Store, newest *record, k runKey) error {
	run, err := newest.readRun(ctx, store, k)
	if err != nil {
		described := &contents{Index: k.index, Run: &runFacts{Number: k.number, Time: k.time}}
		c.view = pin(store, &record{Cluster: newest.Cluster, Incarnation: newest.Incarnation, State: stateComplete, Backup: described})
		return c.report(ctx, k.String(), err)
	}
	c.view = pin(store, run)
	s, err := c.view.readCheckpoint(ctx)
	if err != nil {
		return c.report(ctx, run.checkpoint().Key(), err)
	}
	c.cluster = s.Cluster().ID
	c.memory = semaphore.NewWeighted(bytesAtOnce)
	c.workers, ctx = errgroup.WithContext(ctx)
	c.workers.SetLimit(requestsAtOnce + 1)
	c.workers.Go(func() error {
		for chain := range s.Chains() {
			if err := c.checkChain(ctx, chain, run.Backup.Tails[uint64(chain.Epoch)]); err != nil {
				return err
			}
		}
		return nil
	})
	return c.workers.Wait()
}

// checkChain checks a chain whose tail, if it has one, ends before object tail.
func (c *runChecker) checkChain(ctx context.Context, chain *fsm.Chain, tail uint64) error {
	if chain.Retired {
		return nil
	}
	rest := []chainmeta.Object{chainmeta.Opening(chain, tail)}
	if seal, sealed := chainmeta.Seal(chain); sealed {
		rest = append(rest, seal)
	}
	for _, o := range chainmeta.Tail(chain, tail) {
		o.Size = bytesAtOnce / tailReadsAtOnce
		rest = append(rest, o)
	}
	for _, cut := range chainmeta.AllCuts(chain) {
		if err := c.checkCut(ctx, chain.Epoch, cut); err != nil {
			return err
		}
	}
	return c.checkObjects(ctx, rest)
}

func (c *runChecker) checkCut(ctx context.Context, e fragment.Epoch, cut fragment.Cut) error {
	if c.cuts[cut] || cut.Index.Key == "" {
		return nil
	}
	c.cuts[cut] = true
	if c.mender != nil {
		if err := c.mender.mendIndex(ctx, e, cut.Index); err != nil {
			return err
		}
	}
	rows, err := c.checkIndex(ctx, e, cut.Index)
	if err != nil {
		return err
	}
	return c.checkObjects(ctx, chainmeta.Objects(e, cut, rows))
}

// checkIndex returns the rows of an index; none if they are lost. It reports a lost part under its own key,
// because a recheck takes the mark from a root that is intact.
func (c *runChecker) checkIndex(ctx context.Context, e fragment.Epoch, ref fragment.IndexRef) (*fragment.Index, error) {
	x, err := indexstore.Open(ctx, c.view, ref)
	if err != nil {
		return &fragment.Index{}, c.report(ctx, ref.Key, err)
	}
	c.count(int64(ref.Size))
	if _, err := c.checkParts(ctx, e, x.Root.StateParts()); err != nil {
		return nil, err
	}
	rows, failure := x.ReadRows(ctx, c.view)
	if failure == nil {
		return rows, nil
	}
	intact, err := c.checkParts(ctx, e, x.Root.Rows)
	if intact {
		err = c.report(ctx, ref.Key, failure)
	}
	return &fragment.Index{}, err
}

// checkParts reads the parts that no newer run has, and reports whether all of the parts are intact.
func (c *runChecker) checkParts(ctx context.Context, e fragment.Epoch, parts []indexstore.Part) (bool, error) {
	allIntact := true
	for _, part := range parts {
		key := part.ID.Keys(e)[0]
		intact, met := c.parts[key]
		if !met {
			_, err := indexstore.ReadPart(ctx, c.view, e, part.ID)
			intact = err == nil
			c.parts[key] = intact
			if err := c.report(ctx, key, err); err != nil {
				return false, err
			}
		}
		allIntact = allIntact && intact
	}
	return allIntact, nil
}

func (c *runChecker) checkObjects(ctx context.Context, objects []chainmeta.Object) error {
	for _, o := range objects {
		if o.Optional || c.objects.has(o) {
			continue
		}
		c.objects.add(o)
		if c.onlyNotes {
			continue
		}
		weight := int64(min(o.Size, bytesAtOnce))
		if err := c.memory.Acquire(ctx, weight); err != nil {
			return context.Cause(ctx)
		}
		c.workers.Go(func() error {
			defer c.memory.Release(weight)
			l, err := load(ctx, c.view, c.cluster, o)
			if l.bytes != nil {
				c.count(int64(len(l.bytes)))
			}
			if l.damage != nil && c.mender != nil {
				if mended, err := c.mender.mendObject(ctx, o); mended || err != nil {
					return err
				}
			}
			if err := errors.Join(err, l.damage); err != nil {
				return c.report(ctx, o.Key(), err)
			}
			return nil
		})
	}
	return nil
}

func (c *runChecker) count(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.onlyNotes {
		c.out.Read(bytes)
	}
}

// report passes damage on, unless the run has expired. It returns any other error.
func (c *runChecker) report(ctx context.Context, key string, err error) error {
	if !errs.Damaged(err) && !errs.Has[*fragment.VersionError](err) {
		return err
	}
	if err := c.view.CheckKept(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.onlyNotes:
	case !c.marked[key]:
		c.out.Damaged(key, err, c.view.Run())
	case c.out.Known != nil:
		c.out.Known(key, err, c.view.Run())
	}
	return nil
}
