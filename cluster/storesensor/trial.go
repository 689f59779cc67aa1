package storesensor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// The key of a check's object is keyPrefix, the node's identity, keyMark and a random text. Other objects
	// under keyPrefix lack the mark.
	keyPrefix = "probe/"
	keyMark   = "-check-"

	// trialsMax bounds the requests in flight. They pile up only if they cannot be interrupted, as on a
	// file:// bucket whose file system hangs.
	trialsMax = 128
	// deleteTimeout bounds the delete that follows a write.
	deleteTimeout = 5 * time.Second
	// deletePause separates its attempts. GCS and R2 allow one write a second to a key.
	deletePause = time.Second
	// sweepEvery is the time between the listings that find what those deletes have missed, and the time limit of one.
	sweepEvery = 30 * time.Second
	// lateMax is how long after its start a store may still carry out a write that was given up.
	lateMax = 2 * time.Minute
	// closeGrace is how long Close tries to remove objects.
	closeGrace = time.Second
)

// payload is random, so that no proxy or tunnel can compress it.
var payload = sync.OnceValue(func() []byte {
	data := make([]byte, health.TrialBytes)
	_, _ = rand.Read(data) // it never fails
	return data
})

// Trial makes the requests of a node's checks. They bypass the bucket's retries, hedges, limits and metrics.
//
// A write creates an object under a new key, and deletes it. A refused create of an existing key would prove less,
// because a store may refuse before it reads the body. Safe for concurrent use.
type Trial struct {
	raw      blobstore.Raw
	prefix   string // of the objects that this node writes, in any of its boots
	bootKey  string
	logger   *slog.Logger
	inFlight chan struct{}

	life context.Context // ends with Close
	end  context.CancelFunc

	mu        sync.Mutex
	lastWrite time.Time // when it began; zero while no object can be left, and no sweeper runs
}

// NewTrial makes no request. The caller must call Close.
func NewTrial(b *blobstore.Bucket, identity string, boot uint64, logger *slog.Logger) *Trial {
	t := &Trial{
		raw: b.Raw(), prefix: keyPrefix + identity + keyMark, bootKey: fragment.BootKey(identity, boot),
		logger: logger, inFlight: make(chan struct{}, trialsMax),
	}
	t.life, t.end = context.WithCancel(context.Background())
	return t
}

// Read reads a byte of the node's boot object, which need not exist. It may return [health.ErrDeclined].
func (t *Trial) Read(ctx context.Context) error {
	err := t.run(ctx, func(answer chan<- error) {
		_, _, err := t.raw.ReadRange(ctx, t.bootKey, 0, 1)
		answer <- err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return markDeclined(err)
}

// Write stores an object, which it deletes in the background. It may return [health.ErrDeclined].
func (t *Trial) Write(ctx context.Context) error {
	return t.write(ctx, func(key string) error { return t.raw.Create(ctx, key, [][]byte{payload()}) })
}

func (t *Trial) write(ctx context.Context, create func(key string) error) error {
	if err := t.beginWrite(); err != nil {
		return err
	}
	key := t.prefix + rand.Text()
	err := t.run(ctx, func(answer chan<- error) {
		err := create(key)
		answer <- err
		if err == nil {
			t.deleteSoon(key)
		}
	})
	return markDeclined(err)
}

func markDeclined(err error) error {
	if declined(err) {
		return fmt.Errorf("%w: %w", health.ErrDeclined, err)
	}
	return err
}

// deleteSoon leaves the object to a sweep if it cannot delete it in time.
func (t *Trial) deleteSoon(key string) {
	ctx, cancel := context.WithTimeout(t.life, deleteTimeout)
	defer cancel()
	for t.delete(ctx, key) != nil && retry.Sleep(ctx, deletePause) == nil {
	}
}

func (t *Trial) delete(ctx context.Context, key string) error {
	if err := t.raw.Delete(ctx, key); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// run returns the request's answer. It returns when ctx ends, even if the request does not.
func (t *Trial) run(ctx context.Context, request func(answer chan<- error)) error {
	select {
	case t.inFlight <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	answer := make(chan error, 1)
	go func() {
		defer func() { <-t.inFlight }()
		request(answer)
	}()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// beginWrite makes sure that a sweep follows a write.
func (t *Trial) beginWrite() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.life.Err() != nil {
		return fmt.Errorf("%w: the node is closing", health.ErrDeclined)
	}
	if t.lastWrite.IsZero() {
		go t.sweepUntilClean()
	}
	t.lastWrite = time.Now()
	return nil
}

// sweepUntilClean sweeps until that has succeeded at a time when no write could still arrive.
func (t *Trial) sweepUntilClean() {
	for retry.Sleep(t.life, sweepEvery) == nil {
		began := time.Now()
		if t.sweep(t.life, sweepEvery) == nil && t.markClean(began) {
			return
		}
	}
}

func (t *Trial) markClean(swept time.Time) (clean bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if swept.Sub(t.lastWrite) < lateMax {
		return false
	}
	t.lastWrite = time.Time{}
	return true
}

// SweepLeftovers deletes, in the background, what checks have left before this node started. All nodes that
// made them may have crashed.
func (t *Trial) SweepLeftovers() {
	go func() {
		for t.sweep(t.life, sweepEvery) != nil && retry.Sleep(t.life, sweepEvery) == nil {
		}
	}()
}

// sweep deletes the objects of all nodes' checks. Several nodes check in each round, so the others clean up after one
// that crashes. No check reads its objects, so a running one is not disturbed.
func (t *Trial) sweep(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return t.run(ctx, func(answer chan<- error) { answer <- t.deleteAll(ctx) })
}

func (t *Trial) deleteAll(ctx context.Context) (failure error) {
	for key, err := range t.raw.List(ctx, keyPrefix, "") {
		if err == nil && strings.Contains(key, keyMark) {
			err = t.delete(ctx, key)
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

// Close ends the background work, and briefly tries to delete what is left.
func (t *Trial) Close(ctx context.Context) {
	t.end()
	t.mu.Lock()
	clean := t.lastWrite.IsZero()
	t.mu.Unlock()
	if clean {
		return
	}
	if err := t.sweep(ctx, closeGrace); err != nil {
		t.logger.Info("objects of a check of the bucket may be left; the next check or start of any node deletes them", "prefix", t.prefix, "err", err)
	}
}

// declined reports whether the store itself has turned a request down. Throttling follows the load, and a quota is the
// bucket's, so both would meet any node that took this one's logs.
func declined(err error) bool {
	status, code, _ := blobstore.Told(err)
	switch {
	case status != 0 && errors.Is(err, syscall.EDQUOT):
		return true
	case status == http.StatusServiceUnavailable:
		// A proxy that cannot reach the store answers 503 too, but without these codes of S3 and Azure.
		return code == "SlowDown" || code == "ServerBusy"
	}
	return errs.Has[*blobstore.ThrottledError](err)
}
