package storesensor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"sync/atomic"
	"syscall"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
)

// trialsMax bounds the requests in flight. They pile up only if they cannot be interrupted, as on a
// file:// bucket whose file system hangs.
const trialsMax = 32

// Trial tests the way to the store with a write that changes nothing: it creates an object that
// exists already. It sends the object's own bytes, so a store that ignores the condition does no harm.
// The requests bypass the bucket's retries, hedges, limits and metrics. Safe for concurrent use.
type Trial struct {
	raw      blobcore.Raw
	key      string
	content  atomic.Pointer[[]byte] // nil until it was read
	inFlight chan struct{}
}

// NewTrial makes no request. key must name a small object that is never deleted.
func NewTrial(b *blobcore.Bucket, key string) *Trial {
	return &Trial{raw: b.Raw(), key: key, inFlight: make(chan struct{}, trialsMax)}
}

// Run makes one write request, and returns nil if the store refused or throttled it. The first
// time it reads the object before. It returns when ctx ends, even if the request does not.
func (t *Trial) Run(ctx context.Context) error {
	select {
	case t.inFlight <- struct{}{}:
	case <-ctx.Done():
		return t.unanswered(ctx)
	}
	result := make(chan error, 1)
	go func() {
		defer func() { <-t.inFlight }()
		result <- t.request(ctx)
	}()
	select {
	case err := <-result:
		if handled(err) {
			return nil
		}
		return fmt.Errorf("try the bucket with %s: %w", t.key, err)
	case <-ctx.Done():
		return t.unanswered(ctx)
	}
}

func (t *Trial) unanswered(ctx context.Context) error {
	return fmt.Errorf("try the bucket with %s: no answer: %w", t.key, context.Cause(ctx))
}

func (t *Trial) request(ctx context.Context) error {
	if t.content.Load() == nil {
		data, size, err := t.raw.ReadRange(ctx, t.key, 0, fragment.OwnBytesMax)
		if err != nil {
			return err
		}
		if int64(len(data)) != size {
			return fmt.Errorf("%w: %d bytes of %d", blobcore.ErrShort, len(data), size)
		}
		t.content.Store(&data)
	}
	if err := t.raw.Create(ctx, t.key, [][]byte{*t.content.Load()}); err != nil {
		return err
	}
	return errAccepted
}

var errAccepted = errors.New("the store accepted a create of an existing object: it ignores the condition, or had lost the object")

// handled reports whether the result of a request shows that the way to the store works. Throttling
// follows the load, and a quota is the bucket's, so both would meet any node that took this one's logs.
func handled(err error) bool {
	status, code, _ := blobcore.Told(err)
	switch {
	case errors.Is(err, fs.ErrExist):
		return true
	case errors.Is(err, fs.ErrNotExist): // the store itself says so, and there is nothing to write
		return true
	case status != 0 && errors.Is(err, syscall.EDQUOT):
		return true
	case status == http.StatusConflict: // with another trial
		return true
	case status == http.StatusServiceUnavailable:
		// A proxy that cannot reach the store answers 503 too, but without these codes of S3 and Azure.
		return code == "SlowDown" || code == "ServerBusy"
	}
	return errs.Has[*blobcore.ThrottledError](err)
}
