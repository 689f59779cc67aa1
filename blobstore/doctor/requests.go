package doctor

import (
	"context"
	"errors"
	"io/fs"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// busyFor is how long a request is tried while the store is busy. It and backoff are the defaults of a bucket.
	busyFor = time.Minute
	// triesMax is how often it is tried after other errors. Some of them are findings, such as a store that hangs up.
	triesMax = 4
)

var backoff = retry.Backoff{Min: 25 * time.Millisecond, Max: 2 * time.Second}

// tries makes attempts until one succeeds or says that an object is there, until they are used up, or until ctx has
// ended. It is for the requests that bypass the bucket's own retries, because the doctor must see the store's answer.
func tries(ctx context.Context, attempt func() error) error {
	start := time.Now()
	failures := 0
	for n := 0; ; n++ {
		err := attempt()
		if err == nil || errors.Is(err, fs.ErrExist) {
			return err
		}
		if !busy(err) {
			failures++
		}
		spent := failures == triesMax || time.Since(start) >= busyFor
		if spent || retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return err
		}
	}
}

// busy reports whether the store throttles, fails inside, or cannot be reached.
func busy(err error) bool {
	status, _, _ := blobstore.Told(err)
	unreachable := errors.Is(err, context.DeadlineExceeded) || errs.Has[*net.OpError](err) && !hungUp(err)
	failsInside := status >= http.StatusInternalServerError && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EDQUOT)
	return errs.Has[*blobstore.ThrottledError](err) || failsInside || unreachable
}

// each does something for all keys, some at a time, until one fails.
func each(ctx context.Context, keys []string, do func(ctx context.Context, key string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(manyAtOnce)
	for _, key := range keys {
		g.Go(func() error { return do(ctx, key) })
	}
	return g.Wait()
}

// body returns size random bytes, seeded by the end of the key, which is unique.
func body(key string, size int) []byte {
	var seed [32]byte
	copy(seed[:], key[max(len(key)-len(seed), 0):])
	b := make([]byte, size)
	_, _ = mathrand.NewChaCha8(seed).Read(b) // never fails
	return b
}

// once is one attempt of a create.
func (x *exam) once(ctx context.Context, key string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return x.raw.Create(ctx, key, [][]byte{body})
}

// create creates an object without a race.
func (x *exam) create(ctx context.Context, key string, size int) error {
	ctx, cancel := context.WithTimeout(ctx, 4*requestTimeout)
	defer cancel()
	return x.bucket.Create(ctx, key, body(key, size))
}
