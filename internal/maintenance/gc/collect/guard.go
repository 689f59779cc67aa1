package collect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Guard makes a Collector read what has replaced a dead object, before it deletes that object. If the
// replacement is damaged, the dead object may be the last intact copy of entries. The garbage of its
// chain then stays until the damage is mended, its loss is accepted, or no log needs those entries.
type Guard struct {
	// View shows the current metadata, which must be no older than the state of a sweep. Confirm updates them.
	View    func(func(*fsm.State))
	Confirm func(context.Context) error
	// Rows is wal.Service.Rows. nil: no log is cleaned by key.
	Rows func(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
	// Pace waits until so many bytes may be read.
	Pace func(ctx context.Context, bytes int) error
}

// KeptError says that a sweep has left the garbage of chains, because a replacement is damaged or cannot be read.
type KeptError struct {
	Chains []fragment.Epoch // ascending
	Err    error            // about one of them: a damaged one, if there is any
}

func (e *KeptError) Error() string {
	which := fmt.Sprintf("chain %d", uint64(e.Chains[0]))
	if more := len(e.Chains) - 1; more > 0 {
		which += fmt.Sprintf(" and %d more", more)
	}
	if errs.Damaged(e.Err) { // by "data loss: " a client knows that another cycle cannot help
		return fmt.Sprintf("data loss: the garbage of %s is kept, because it may have the last intact copy of entries: %v; wpd verify says what to do", which, e.Err)
	}
	return fmt.Sprintf("the garbage of %s is kept until its replacement can be read: %v", which, e.Err)
}

func (e *KeptError) Unwrap() error { return e.Err }

// lostError is the error of a read that has found a replacement damaged or missing.
type lostError struct {
	key string
	error
}

func (e *lostError) Unwrap() error { return e.error }

// blame adds an object's key to an error that says it is damaged or missing. It returns any other error as it is.
func blame(key string, err error) error {
	if errs.Damaged(err) {
		return &lostError{key, err}
	}
	return err
}

// check is the work of a Guard during one sweep or Review. Safe for concurrent use. nil lets every object go.
type check struct {
	*Guard
	store segment.Store
	state *fsm.State
	// latest shows the metadata that say which entries are needed, and which losses are accepted.
	latest func(func(*fsm.State))
	review *Review // nil in a sweep
	// since returns the first compaction of a chain whose originals may still be there.
	since func(fragment.Epoch) fragment.Job
	bases *baseCheck

	chains *semaphore.Weighted // whose indexes are in memory
	large  *semaphore.Weighted // of the one chain that may hold a large index
	reads  *semaphore.Weighted // the bytes of requests in flight

	mu       sync.Mutex
	outcomes map[any]*outcome
	kept     map[fragment.Epoch]error
	// unfinished has the chains whose garbage is not all deleted, each with its result of since.
	unfinished map[fragment.Epoch]fragment.Job
	unjudged   []error // the IndexErrors
}

// newCheck must be called before a sweep changes what the collector remembers.
func (c *Collector) newCheck(store segment.Store, s *fsm.State) *check {
	if c.Guard == nil {
		return nil
	}
	k := &check{
		Guard: c.Guard, store: store, state: s, latest: c.Guard.View, since: sinceEver,
		chains: semaphore.NewWeighted(chainsAtOnce), large: semaphore.NewWeighted(1), reads: semaphore.NewWeighted(fragment.ObjectBytesMax),
		outcomes: make(map[any]*outcome), kept: make(map[fragment.Epoch]error), unfinished: make(map[fragment.Epoch]fragment.Job),
	}
	k.bases = c.newBaseCheck(k)
	if c.precedes(s) {
		point := c.point
		swept := c.swept
		unfinished := c.unfinished
		k.since = func(e fragment.Epoch) fragment.Job {
			if was, known := swept[e]; known {
				return was.firstJob(point)
			}
			return unfinished[e]
		}
	}
	return k
}

func sinceEver(fragment.Epoch) fragment.Job { return fragment.Job{} }

// beginSearch prepares for strays, which a compaction of any age may have replaced. No deletion may be under way.
func (k *check) beginSearch() {
	if k != nil {
		k.since = sinceEver
		clear(k.outcomes)
	}
}

// finish makes the next sweep look at the unfinished chains again, and says why they are.
func (c *Collector) finish(k *check) error {
	if k == nil {
		return nil
	}
	if c.unfinished == nil {
		c.unfinished = make(map[fragment.Epoch]fragment.Job)
	}
	for e, since := range k.unfinished {
		delete(c.swept, e)
		c.unfinished[e] = since
	}
	unjudged := errors.Join(k.unjudged...)
	if len(k.kept) == 0 {
		return unjudged
	}
	kept := &KeptError{Chains: slices.Sorted(maps.Keys(k.kept))}
	damaged := slices.IndexFunc(kept.Chains, func(e fragment.Epoch) bool { return errs.Damaged(k.kept[e]) })
	kept.Err = k.kept[kept.Chains[max(damaged, 0)]]
	return errors.Join(unjudged, kept)
}

// postpones takes over an *IndexError, so that it does not make the next sweep repeat the other chains.
func (k *check) postpones(key string, err error) bool {
	at, ofChain := placeOf(key)
	if k == nil || !ofChain || !errs.Has[*IndexError](err) {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unfinished[at.epoch] = k.since(at.epoch)
	k.unjudged = append(k.unjudged, err)
	return true
}

// keeps reports whether the garbage of an object's chain is known to stay.
func (k *check) keeps(key string) bool {
	at, ofChain := placeOf(key)
	if k == nil || !ofChain {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.kept[at.epoch] != nil
}

// wantedBytes returns how much of the start of a dead object allows needs.
func (k *check) wantedBytes() int64 {
	if k == nil || len(k.bases.all) == 0 {
		return fragment.HeadLen
	}
	return checked.PeekBytes
}

// allows reports whether a dead object may be deleted.
func (k *check) allows(ctx context.Context, o Object, start []byte) bool {
	at, ofChain := placeOf(o.Key)
	if k == nil || !ofChain || o.Reason == Orphan { // an orphan was never a part of a log
		return true
	}
	err := k.checkPacks(ctx, at)
	if err == nil && at.hasEntries {
		err = k.bases.check(ctx, o.Key, start)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil && ctx.Err() == nil && k.kept[at.epoch] == nil {
		k.kept[at.epoch] = err
		k.unfinished[at.epoch] = k.since(at.epoch)
	}
	return err == nil && k.kept[at.epoch] == nil
}

// outcome is the result of reads that many dead objects wait for.
type outcome struct {
	done chan struct{}
	err  error
}

// once returns the result of the first call of read for a subject.
func (k *check) once(subject any, read func() error) error {
	k.mu.Lock()
	o, begun := k.outcomes[subject]
	if !begun {
		o = &outcome{done: make(chan struct{})}
		k.outcomes[subject] = o
	}
	k.mu.Unlock()
	if !begun {
		o.err = read()
		close(o.done)
	}
	<-o.done
	return o.err
}

// confirmed is a subject of once: the metadata are up to date since damage to something was seen.
type confirmed struct{ damaged any }

// confirm updates the metadata after a failed read, because another collector may have deleted the object.
func (k *check) confirm(ctx context.Context, damaged any) error {
	return k.once(confirmed{damaged}, func() error { return k.Confirm(ctx) })
}

// place is what its key tells about an object of a chain.
type place struct {
	epoch      fragment.Epoch
	n          uint64       // of a fragment, or the last one that an index describes
	job        fragment.Job // not zero: it is under packs/, and n is not known
	hasEntries bool         // it is a fragment or a pack
}

func placeOf(key string) (_ place, ofChain bool) {
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		return place{epoch: e, n: n, hasEntries: true}, true
	}
	if e, id, err := fragment.ParsePackKey(key); err == nil {
		indexes := fragment.CompactedIndexKeys(e, id.Job)
		return place{epoch: e, job: id.Job, hasEntries: !slices.Contains(indexes[:], key)}, true
	}
	if e, id, ok := checked.ParsePartKey(key); ok {
		return place{epoch: e, n: id.To - 1}, true
	}
	e, _, to, _, err := fragment.ParseIndexKey(key)
	return place{epoch: e, n: to - 1}, err == nil
}
