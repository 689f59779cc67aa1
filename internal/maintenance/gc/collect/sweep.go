package collect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

const (
	// deletesAtOnce bounds the requests of a sweep. Until a deletion has succeeded, failuresMax does.
	deletesAtOnce = 256
	// failuresMax is after how many failed deletions in a row a sweep leaves the rest of a directory
	// alone. Locked objects then hold up no others, and a missing permission costs few requests.
	failuresMax = 32
	// unreadableMax is the same for reads. It is higher, since a bad disk may spoil many neighbours.
	unreadableMax = 256
)

// Store is a bucket from which objects can be deleted.
type Store interface {
	segment.Store
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, key string) error
}

// Result counts what a sweep deleted.
type Result struct{ Objects, Bytes uint64 }

// Sweep deletes what is dead in s, which must be the state of the collection point. admit is
// called before each deletion, from several goroutines; it may wait, and its error ends the
// sweep. An object that cannot be read or deleted does not, and is reported at the end. The
// result is valid with an error too.
func Sweep(ctx context.Context, store Store, s *fsm.State, admit func(context.Context) error) (Result, error) {
	return new(Collector).Sweep(ctx, store, s, true, admit)
}

// Sweep is the function [Sweep], but it looks only at what has changed since [Collector.Point].
// Then it goes on with the search for strays, if that is due. With a Guard, its errors may include a *KeptError.
func (c *Collector) Sweep(ctx context.Context, store Store, s *fsm.State, eager bool, admit func(context.Context) error) (_ Result, err error) {
	k := c.newCheck(store, s)
	defer func() { err = errors.Join(err, c.finish(k)) }()
	wholeBucket := c.listsAll(s)
	r, err := c.sweepChanges(ctx, store, s, admit, k)
	if err != nil || wholeBucket || !c.searchDue(eager) {
		return r, err
	}
	f, at := c.finder(store, s), c.search
	f.check = k
	k.beginSearch()
	strays, err := f.deleteAll(ctx, store, admit, f.searchFrom(&at, searchKeys), f.strayRecords())
	if err == nil {
		c.advance(at)
	}
	return Result{Objects: r.Objects + strays.Objects, Bytes: r.Bytes + strays.Bytes}, err
}

// SweepChanges is [Collector.Sweep] without the search and the Guard. Without an earlier point, it lists the whole bucket.
func (c *Collector) SweepChanges(ctx context.Context, store Store, s *fsm.State, admit func(context.Context) error) (Result, error) {
	return c.sweepChanges(ctx, store, s, admit, nil)
}

func (c *Collector) sweepChanges(ctx context.Context, store Store, s *fsm.State, admit func(context.Context) error, k *check) (Result, error) {
	f, wholeBucket := c.finder(store, s), c.listsAll(s)
	f.check = k
	var at search
	chains, records := f.changes(), f.recordsAfter(c.point)
	if wholeBucket {
		chains, records = f.searchFrom(&at, math.MaxInt), f.recordsAfter(checkpoint.ID{})
	}
	r, err := f.deleteAll(ctx, store, admit, chains, f.checkpoints(), records)
	if err != nil {
		return r, err
	}
	if wholeBucket {
		c.advance(at)
	}
	c.Resume(s)
	return r, nil
}

func (c *Collector) listsAll(s *fsm.State) bool { return c.listAll || !c.precedes(s) }

// precedes reports whether the collector has swept s or an earlier state of its incarnation.
func (c *Collector) precedes(s *fsm.State) bool {
	id := checkpoint.Of(s)
	return c.swept != nil && c.point.Incarnation == id.Incarnation && c.point.Index <= id.Index
}

// deleteAll deletes the garbage that the plans find.
func (f *finder) deleteAll(ctx context.Context, store Store, admit func(context.Context) error, plans ...plan) (Result, error) {
	var objects, bytes atomic.Uint64
	var errs []error
	unread := failures{what: "dead objects cannot be read, and are kept", most: unreadableMax, byDirectory: make(map[string]int)}
	failed := failures{what: "deletions failed", most: failuresMax, byDirectory: make(map[string]int)}
	g, sweeping := errgroup.WithContext(ctx)
	slots := make(chan struct{}, deletesAtOnce) // holds one for each slot that is taken
	const heldBack = deletesAtOnce - failuresMax
	for range heldBack {
		slots <- struct{}{}
	}
	freeAllSlots := sync.OnceFunc(func() {
		for range heldBack {
			<-slots
		}
	})
	for o, err := range f.garbage(sweeping, plans...) {
		if sweeping.Err() != nil {
			break
		}
		if err != nil {
			if !f.check.postpones(o.Key, err) {
				errs = append(errs, err)
			}
			continue
		}
		if f.check.keeps(o.Key) || unread.skips(o.Key) || failed.skips(o.Key) {
			continue
		}
		slots <- struct{}{}
		g.Go(func() error {
			defer func() { <-slots }()
			if err := admit(sweeping); err != nil {
				return err
			}
			start, size, deletable, err := inspect(sweeping, store, f.state.Cluster().ID, o.Key, f.check.wantedBytes())
			if sweeping.Err() == nil {
				unread.note(o.Key, err)
			}
			if !deletable {
				if isPermanent(o.Key, start) {
					f.permanent.add(o.Key)
				}
				return nil
			}
			if !f.check.allows(sweeping, o, start) {
				return nil
			}
			if err := store.Delete(sweeping, o.Key); err != nil {
				if sweeping.Err() == nil {
					failed.note(o.Key, fmt.Errorf("delete %s: %w", o.Key, err))
				}
				return nil
			}
			failed.note(o.Key, nil)
			freeAllSlots()
			objects.Add(1)
			bytes.Add(uint64(size))
			return nil
		})
	}
	err := g.Wait()
	if err == nil {
		err = context.Cause(ctx)
	}
	err = errors.Join(append(errs, unread.err(), failed.err(), err)...)
	return Result{Objects: objects.Load(), Bytes: bytes.Load()}, err
}

// failures counts the requests of one kind that failed in a sweep. Safe for concurrent use.
type failures struct {
	what string
	most int

	mu             sync.Mutex
	byDirectory    map[string]int // failures since the last success
	count, skipped int
	first          error
}

// note takes in the outcome of a request.
func (f *failures) note(key string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.byDirectory, path.Dir(key))
		return
	}
	f.byDirectory[path.Dir(key)]++
	if f.count++; f.count == 1 {
		f.first = err
	}
}

// skips reports whether an object is left alone, and counts it then.
func (f *failures) skips(key string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	skip := f.byDirectory[path.Dir(key)] >= f.most
	if skip {
		f.skipped++
	}
	return skip
}

func (f *failures) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.count <= 1:
		return f.first
	case f.skipped > 0:
		return fmt.Errorf("%d %s, and %d objects beside them were not tried; the first: %w", f.count, f.what, f.skipped, f.first)
	}
	return fmt.Errorf("%d %s, among them: %w", f.count, f.what, f.first)
}

// Inspect returns the size of a dead object, and whether it is there and may be deleted. Under
// chains/, only an object whose header says that it is this very fragment may be: one that
// cannot be read might be a gap or a seal. Likewise, a metadata record must say that it is no fence.
func Inspect(ctx context.Context, store segment.Store, cluster fragment.ClusterID, key string) (size int64, deletable bool, err error) {
	_, size, deletable, err = inspect(ctx, store, cluster, key, fragment.HeadLen)
	return size, deletable, err
}

// inspect is Inspect, and also returns the object's first bytes: at least length, if it has so many.
func inspect(ctx context.Context, store segment.Store, cluster fragment.ClusterID, key string, length int64) (start []byte, size int64, deletable bool, err error) {
	if strings.HasPrefix(key, metalog.Prefix) {
		length = max(length, fenceBytesMax)
	}
	deletable, err = checked.Twice(func() (_ bool, err error) {
		if start, size, err = store.ReadRange(ctx, key, 0, length); err != nil {
			return false, errs.Object("read", key, err)
		}
		return mayDelete(cluster, key, start, size)
	})
	if checked.VerdictOf(err) == checked.Unanswered {
		return nil, 0, false, err
	}
	return start, size, deletable, nil
}

// mayDelete reports whether a dead object with these first bytes may be deleted. An error says that its header is
// damaged, misplaced or newer.
func mayDelete(cluster fragment.ClusterID, key string, start []byte, size int64) (bool, error) {
	if strings.HasPrefix(key, metalog.Prefix) {
		return mayDeleteRecord(cluster, key, start, size)
	}
	if !strings.HasPrefix(key, fragment.ChainsPrefix()) {
		return true, nil
	}
	h, err := fragment.DecodeHead(start)
	if err == nil {
		err = checked.Parse(cluster, key).CheckHead(h)
	}
	return err == nil && h.Kind == fragment.KindFragment, err
}

// isPermanent reports whether an object with these first bytes is a gap, a seal or a fence: those stay for ever.
// A damaged fragment may be restored, so it is looked at again, as is an object whose read has failed.
func isPermanent(key string, start []byte) bool {
	if strings.HasPrefix(key, metalog.Prefix) {
		h, err := metalog.DecodeHead(key, start)
		return err == nil && h.Fence
	}
	h, err := fragment.DecodeHead(start)
	return err == nil && (h.Kind == fragment.KindGap || h.Kind == fragment.KindSeal)
}
