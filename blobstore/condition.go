package blobstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// conditionEvery is the time between two tests of the condition, while there are creates.
	conditionEvery = time.Minute
	// conditionCreates is how many creates of one key a test sends before it fails. Two would be too few, because
	// anybody may delete the objects of a probe.
	conditionCreates = 3
	// inconclusiveMax is after how many inconclusive tests no create waits for another. The store has refused a
	// thousand creates by then, and may never give version ids to the keys of a test.
	inconclusiveMax = 16
	// conditionGrace is how long Close waits for a test to remove its object.
	conditionGrace = time.Second
)

// conditionWatch repeats one part of Probe: that the store refuses a create of an existing key. A change of the
// bucket's settings can end that. For example, Ceph RGW 16 ignores If-None-Match while versioning is enabled.
//
// Creates start the tests, so an idle bucket makes no requests. A failed test is final: a create from before it may
// have replaced an object, and must not count as stored even after the store is repaired.
//
// A bucket and all its views share one conditionWatch. It is safe for concurrent use.
type conditionWatch struct {
	mu     sync.Mutex
	bucket *Bucket // nil until it has passed Probe, and after Close
	ctx    context.Context
	cancel context.CancelFunc
	tests  sync.WaitGroup

	testing      bool           // a periodic test is running
	endedAt      time.Time      // of the last periodic test, or of Probe
	awaited      *conditionTest // nil: none is running
	withVersions bool           // a create with a version id needs no test
	inconclusive int            // counts such awaited tests
	broken       error          // of the test that failed
	leftover     string         // the key of an object that a test could not remove
}

// conditionTest is a test for which creates with a version id wait.
type conditionTest struct {
	done chan struct{}
	err  error // set before done is closed
}

// start begins to watch a bucket that has passed Probe.
func (w *conditionWatch) start(b *Bucket, withVersions bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx != nil {
		return
	}
	w.bucket = b
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.endedAt = time.Now()
	w.withVersions = withVersions
}

func newConditionKey() string { return probePrefix + rand.Text() + "-condition" }

// stop cancels a running test, and waits for it.
func (w *conditionWatch) stop() {
	w.mu.Lock()
	if w.bucket != nil {
		w.bucket = nil
		w.cancel()
	}
	w.mu.Unlock()
	w.tests.Wait()
}

// failure returns the error of the test that failed, or nil.
func (w *conditionWatch) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.broken
}

// confirm returns nil if a create that the store has accepted may count as conditional. If its answer had a version id,
// it waits for a test, unless an earlier one was conclusive. A [*ProbeError] is final; after another error the caller
// may try again.
func (w *conditionWatch) confirm(ctx context.Context, hasVersion bool) error {
	test, err := w.testFor(hasVersion)
	if test == nil {
		return err
	}
	select {
	case <-test.done:
		return test.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// testFor returns the test that a create must wait for. If there is none, the error is the create's result.
// It also begins the periodic test, for which no create waits.
func (w *conditionWatch) testFor(hasVersion bool) (*conditionTest, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.broken != nil || w.ctx == nil {
		return nil, w.broken
	}
	closed := w.bucket == nil
	due := !w.testing && time.Since(w.endedAt) >= conditionEvery
	if due && !closed {
		w.testing = true
		w.beginLocked(w.testPeriodically)
	}
	switch {
	case !hasVersion || w.withVersions:
		return nil, nil
	case closed:
		return nil, errors.New("the bucket is closed")
	case w.awaited == nil:
		w.awaited = &conditionTest{done: make(chan struct{})}
		w.beginLocked(w.testVersioning)
	}
	return w.awaited, nil
}

// beginLocked runs a test in the background, and then removes the keys that it took from newKey.
// The first of those may exist already.
func (w *conditionWatch) beginLocked(test func(p *probe, newKey func() string)) {
	p := &probe{Bucket: ForChecks(w.bucket)}
	leftover := w.leftover
	w.leftover = ""
	w.tests.Go(func() {
		var keys []string
		test(p, func() string {
			key := cmp.Or(leftover, newConditionKey())
			leftover = ""
			keys = append(keys, key)
			return key
		})
		for _, key := range keys {
			w.tests.Go(func() { w.remove(p, key) })
		}
	})
}

func (w *conditionWatch) testPeriodically(p *probe, newKey func() string) {
	ctx, versions := watchVersionIDs(w.ctx)
	_, err := p.refuses(ctx, newKey())

	w.mu.Lock()
	defer w.mu.Unlock()
	if brokenPromise(err) {
		w.failLocked(p, explainVersioning(err, versions.seen()))
	} else if err != nil {
		p.opts.Logger.Debug("a periodic check of the bucket has no result", "err", err)
	}
	w.endedAt = time.Now()
	w.testing = false
}

// testVersioning runs the awaited test. An inconclusive one has found no fault, so it releases the creates that wait.
// The next create with a version id begins another.
func (w *conditionWatch) testVersioning(p *probe, newKey func() string) {
	p.Bucket = p.Through(func(raw Raw) Raw { return pacedWrites{raw} })
	p.hedges = newHedges(p.opts.HedgePercent) // creates wait for the slowest of its requests
	conclusive, err := p.refusesWithVersioning(w.ctx, newKey)

	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case brokenPromise(err):
		w.failLocked(p, err)
	case err != nil:
		err = fmt.Errorf("test whether creates are still conditional: %w", err)
		p.opts.Logger.Warn("creates wait, because the bucket has got versioning and its test has no result yet", "bucket", p.url, "err", err)
	case conclusive:
		w.withVersions = true
	default:
		w.inconclusive++
		w.withVersions = w.inconclusive >= inconclusiveMax
		p.opts.Logger.Info("only some answers of the store have version ids; a test found its creates still conditional", "bucket", p.url)
	}
	w.awaited.err = cmp.Or(w.broken, err)
	close(w.awaited.done)
	w.awaited = nil
}

// failLocked records a broken promise.
func (w *conditionWatch) failLocked(p *probe, err error) {
	if w.broken == nil {
		w.broken = fmt.Errorf("the bucket has become unsafe, so nothing more is written to it until a restart: %w", err)
		p.opts.Logger.Error("UNSAFE BUCKET", "bucket", p.url, "err", w.broken)
	}
}

// remove deletes the object of a test. If that fails, the next test uses the same key. So the objects of periodic
// tests do not pile up in a bucket that refuses deletes.
func (w *conditionWatch) remove(p *probe, key string) {
	ctx, stop := retry.Outlast(w.ctx, conditionGrace)
	defer stop()
	if err := p.Delete(ctx, key); err != nil {
		p.opts.Logger.Debug("the object of a check of the bucket could not be removed", "key", key, "err", err)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.leftover = key
	}
}

// refuses creates a key until the store refuses that, and returns how many creates it has accepted.
func (p *probe) refuses(ctx context.Context, key string) (accepted int, err error) {
	for ; accepted < conditionCreates; accepted++ {
		err := p.createBounded(ctx, key, []byte(key))
		if errors.Is(err, fs.ErrExist) {
			return accepted, nil
		}
		if err != nil {
			return accepted, err
		}
	}
	return accepted, errSecondCreate()
}
