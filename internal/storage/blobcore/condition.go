package blobcore

import (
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
	// unversionedFor is how long a create waits while tests pass without version ids, unlike its own answer.
	// Answers are mixed for a while after versioning is enabled on S3.
	unversionedFor = time.Minute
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

	running       *conditionTest // nil: none
	endedAt       time.Time      // of the last test, or of Probe
	withVersions  bool           // a test has passed whose answers had version ids
	unversionedAt time.Time      // when the first test that a create waited for passed without version ids
	broken        error          // of the test that failed
	key           string         // of the next test
}

// conditionTest is one run of the test.
type conditionTest struct {
	done    chan struct{}
	err     error // set before done is closed
	awaited bool  // by a create whose answer had a version id; guarded by conditionWatch.mu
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
	w.key = newConditionKey()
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
// a test must have passed with such answers too: one without says nothing about that create. A [*ProbeError] is final;
// after another error the caller may try again.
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
	changed := hasVersion && !w.withVersions
	due := time.Since(w.endedAt) >= conditionEvery
	if w.running == nil && w.bucket != nil && (changed || due) {
		w.beginLocked()
	}
	switch {
	case !changed:
		return nil, nil
	case w.running == nil:
		return nil, errors.New("the bucket is closed")
	}
	w.running.awaited = true
	return w.running, nil
}

// beginLocked runs a test in the background.
func (w *conditionWatch) beginLocked() {
	p := &probe{Bucket: ForChecks(w.bucket)}
	key := w.key
	confirmed := w.withVersions
	w.key = newConditionKey()
	test := &conditionTest{done: make(chan struct{})}
	w.running = test
	w.tests.Go(func() {
		ctx, versions := watchVersionIDs(w.ctx)
		err := p.refuses(ctx, key)
		withVersions := versions.seen()
		if err == nil && withVersions && !confirmed {
			withVersions, err = p.stillVersioned(w.ctx)
		}
		w.end(test, explainVersioning(err, withVersions), withVersions)
		if brokenPromise(test.err) {
			p.opts.Logger.Error("UNSAFE BUCKET", "bucket", p.url, "err", test.err)
		}
		w.remove(p, key)
	})
}

// end publishes the result of a test.
func (w *conditionWatch) end(test *conditionTest, err error, withVersions bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && test.awaited && !withVersions {
		err = w.passedWithoutVersions()
	}
	switch {
	case brokenPromise(err):
		w.broken = fmt.Errorf("the bucket has become unsafe, so nothing more is written to it until a restart: %w", err)
		test.err = w.broken
	case err != nil:
		test.err = fmt.Errorf("test whether creates are still conditional: %w", err)
	case withVersions:
		w.withVersions = true
	}
	w.endedAt = time.Now()
	w.running = nil
	close(test.done)
}

// passedWithoutVersions returns the result of a test that cannot confirm the creates that wait for it.
func (w *conditionWatch) passedWithoutVersions() error {
	if w.unversionedAt.IsZero() {
		w.unversionedAt = time.Now()
	}
	if time.Since(w.unversionedAt) < unversionedFor {
		return errors.New("a create was answered with a version id, and the test was not")
	}
	return &ProbeError{promiseRefuses, "versioning was enabled too briefly to test that, and a create of that time may have replaced an object"}
}

// remove deletes the object of a test. If that fails, the next test uses the same key. So the objects do not pile up
// in a bucket that refuses deletes.
func (w *conditionWatch) remove(p *probe, key string) {
	ctx, stop := retry.Outlast(w.ctx, conditionGrace)
	defer stop()
	if err := p.Delete(ctx, key); err != nil {
		p.opts.Logger.Debug("the object of a check of the bucket could not be removed", "key", key, "err", err)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.key = key
	}
}

// stillVersioned reports whether a new object gets a version id. A refusal has none, so only a create on each side of
// it shows that versioning was enabled at its time.
func (p *probe) stillVersioned(ctx context.Context) (bool, error) {
	key := newConditionKey()
	ctx, versions := watchVersionIDs(ctx)
	if err := p.createBounded(ctx, key, []byte(key)); err != nil {
		return false, err
	}
	if err := p.Delete(ctx, key); err != nil {
		p.opts.Logger.Debug("the object of a check of the bucket could not be removed", "key", key, "err", err)
	}
	return versions.seen(), nil
}

// refuses creates a key until the store refuses that.
func (p *probe) refuses(ctx context.Context, key string) error {
	for range conditionCreates {
		err := p.createBounded(ctx, key, []byte(key))
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errSecondCreate()
}
