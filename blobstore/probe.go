package blobstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore/link"
)

const (
	// probePrefix starts the keys that Probe makes and removes.
	probePrefix = "probe/"
	// probeCleanup bounds the removal of a probe's objects after the probe's
	// own context has ended.
	probeCleanup = 10 * time.Second
	// Probe runs probeRaces races at once, each of probeRacers creates. A store that checks for an object and then
	// writes, without a lock, fails only under concurrent creates.
	probeRaces, probeRacers = 2, 4
)

// Probe checks that the store keeps the promises that wpd depends on. A conditional create is honoured, also under
// concurrency, and leaves the first content in place. A created object can be read and listed at once, listings are
// sorted, and a deleted object is gone.
//
// It uses a few small objects, which it removes, and takes the time of six requests. Failed requests are retried
// as reads are, and objects that can't be removed are logged. It returns a [*ProbeError] that names the broken
// promise, or another error if the store is unusable or ctx ended.
//
// It finds stores that ignore the condition, and most that get it wrong under load; package doctor tests more
// thoroughly.
//
// Once a store other than a directory or mem:// has passed, the bucket keeps testing the condition: once a minute while
// there are creates, and before it reports the first create that the store answers with a version id. If that test
// fails, so does every create from then on.
func (b *Bucket) Probe(ctx context.Context) error {
	if err := RequireSorted(b); err != nil {
		return err
	}
	p := &probe{Bucket: ForChecks(b), prefix: probePrefix + rand.Text() + "-"}
	ctx, versions := watchVersionIDs(ctx)
	if err := p.run(ctx); err != nil {
		return fmt.Errorf("probe bucket %s: %w", b.url, explainVersioning(err, versions.seen()))
	}
	b.contact.deleteMarkers.Store(versions.deleteMarker.Load())
	if !b.opts.local {
		b.condition.start(b, versions.seen())
	}
	return nil
}

// probe is one run of Probe, under a unique prefix.
type probe struct {
	*Bucket
	prefix string

	mu        sync.Mutex
	unremoved error // the failures of remove
}

// alone is the key of the object that is created without a race.
func (p *probe) alone() string { return p.prefix + "0" }

// raced is the key of the ith race.
func (p *probe) raced(i int) string { return p.prefix + strconv.Itoa(1+i) }

// run makes all checks at once. Each removes its objects as soon as it has ended.
func (p *probe) run(ctx context.Context) error {
	errs := make([]error, probeRaces)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			errs[i] = p.race(ctx, p.raced(i))
			p.remove(ctx, p.raced(i))
		})
	}
	var order error
	wg.Go(func() {
		order = p.order(ctx)
		p.remove(ctx, p.orderedKeys()...)
	})
	err := p.one(ctx, p.alone())
	if removed := p.remove(ctx, p.alone()); removed && err == nil {
		err = p.gone(ctx)
	}
	wg.Wait()
	if p.unremoved != nil {
		p.opts.Logger.WarnContext(ctx, "objects of a check of the bucket could not be removed", "prefix", p.prefix, "err", p.unremoved)
	}
	// A broken promise takes precedence over other errors.
	for _, e := range append(errs, err, order) {
		if brokenPromise(e) {
			return e
		}
	}
	return errors.Join(append(errs, cmp.Or(err, order))...)
}

// one checks the promises for a single create.
func (p *probe) one(ctx context.Context, key string) error {
	first, second := []byte("first "+key), []byte("second "+key)
	// fs.ErrExist means that an earlier attempt succeeded and lost its response.
	if err := p.createBounded(ctx, key, first); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	var unlisted error
	var listing sync.WaitGroup
	listing.Go(func() { unlisted = p.listed(ctx, key) })
	err := p.stays(ctx, key, first, second)
	listing.Wait()
	return cmp.Or(err, unlisted)
}

// stays checks that an object has its first content, also after a second create.
func (p *probe) stays(ctx context.Context, key string, first, second []byte) error {
	if err := p.content(ctx, key, first, "an object can be read as soon as it was created"); err != nil {
		return err
	}
	if err := p.second(ctx, key, second); err != nil {
		return err
	}
	return p.content(ctx, key, first, "a conditional create that fails leaves the object as it was")
}

// createBounded is a create that is given up as a read is.
func (p *probe) createBounded(ctx context.Context, key string, body []byte) error {
	return p.bounded(ctx, opCreate, key, link.Request{}, func(ctx context.Context, t *link.Transfer) (int64, error) {
		return 0, p.createOnce(ctx, t, new(keyWrites), key, [][]byte{body})
	})
}

// content checks that the object is there and as it was created.
func (p *probe) content(ctx context.Context, key string, want []byte, promise string) error {
	data, size, err := p.ReadRange(ctx, key, 0, int64(len(want))+1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &ProbeError{promise, "not found"}
	case err != nil:
		return err
	case !bytes.Equal(data, want):
		return &ProbeError{promise, fmt.Sprintf("%d bytes: %q", size, data)}
	}
	return nil
}

// second creates the same key again, and expects an explicit refusal. The caller reads the content afterwards, to catch
// an attempt that was applied although it reported a failure.
func (p *probe) second(ctx context.Context, key string, second []byte) error {
	err := p.createBounded(ctx, key, second)
	if err == nil {
		return errSecondCreate()
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return fmt.Errorf("a second create was to be refused, but failed otherwise: %w", err)
}

const promiseRefuses = "a conditional create fails if the object exists"

func errSecondCreate() error {
	return &ProbeError{promiseRefuses, "a second create succeeded"}
}

// race runs several concurrent creates of one key. A race without a winner because requests failed proves nothing, and
// is not an error: the single object shows whether creates work.
func (p *probe) race(ctx context.Context, key string) error {
	tctx, cancel := context.WithTimeout(ctx, p.opts.RequestTimeout)
	claims := Race(tctx, p.raw.Create, key, "racer", probeRacers, RaceHeadBytes)
	cancel()
	head, _, err := p.ReadRange(ctx, key, 0, RaceHeadBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if wrong := JudgeRace(claims, RaceOwner(head)); wrong != "" {
		return &ProbeError{"of several conditional creates of one key at the same time one succeeds", wrong}
	}
	return nil
}

func (p *probe) listed(ctx context.Context, key string) error {
	for got, err := range p.List(ctx, key, "") {
		if err != nil {
			return err
		}
		if got == key {
			return nil
		}
	}
	return &ProbeError{"an object is listed as soon as it was created", "not listed"}
}

// remove removes objects, also if the probe failed or was interrupted, and
// says whether it could.
func (p *probe) remove(ctx context.Context, keys ...string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeCleanup)
	defer cancel()
	errs := make([]error, len(keys))
	var wg sync.WaitGroup
	for i, key := range keys {
		wg.Go(func() { errs[i] = p.Delete(ctx, key) })
	}
	wg.Wait()
	err := errors.Join(errs...)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unremoved = errors.Join(p.unremoved, err)
	return err == nil
}

func (p *probe) gone(ctx context.Context) error {
	_, _, err := p.ReadRange(ctx, p.alone(), 0, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		return &ProbeError{"an object that was deleted is gone", "it can still be read"}
	}
	return err
}
