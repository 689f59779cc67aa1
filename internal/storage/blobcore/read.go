package blobcore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/internal/base/eof"
	"github.com/wpd-io/wpd/internal/storage/blobcore/link"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

// ReadRange returns the bytes [offset, offset+length) of an object, as far as
// it has them, and the size of the whole object. An offset past the end gives no
// data and no error; a length past the end is truncated, so that math.MaxInt64 reads
// to the end. data belongs to the caller. Memory is taken for what the object
// has, not for what was asked.
//
// fs.ErrNotExist if there is no such object. Other failures are retried: see
// [Options.RetryFor]. A store that returns fewer bytes than the object has fails
// with [ErrShort].
func (b *Bucket) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	if err := filebucket.CheckKey(key); err != nil {
		return nil, 0, err
	}
	if offset < 0 || length < 0 {
		return nil, 0, fmt.Errorf("read %s: negative range: offset %d, length %d", key, offset, length)
	}
	return b.read(ctx, key, offset, length)
}

// readWhole reads a range in one request, which it retries.
func (b *Bucket) readWhole(ctx context.Context, key string, offset, length int64, divisible bool) (data []byte, size int64, err error) {
	r := link.Request{Bytes: b.readSizes.expect(offset, length), Divisible: divisible}
	err = b.bounded(ctx, opRead, key, r, func(ctx context.Context, t *link.Transfer) (_ int64, err error) {
		data, size, err = b.readChecked(ctx, t, key, offset, length)
		return int64(len(data)), err
	})
	if err != nil {
		return nil, 0, err
	}
	b.readSizes.record(offset, length, int64(len(data)))
	return data, size, nil
}

// ReadArriving is ReadRange, and calls seen with all data received so far whenever more arrives. The caller can then
// check it while it is in the CPU's caches. seen runs on the caller's goroutine. A retried request starts over in a new
// buffer. Some stores never call seen, nor does a hedged request or a read in pieces, so data may be a buffer that seen never got.
func (b *Bucket) ReadArriving(ctx context.Context, key string, offset, length int64, seen func(data []byte)) (data []byte, size int64, err error) {
	return b.ReadRange(storecall.WithArrival(ctx, seen), key, offset, length)
}

// readOnce is one attempt, for reading back.
func (b *Bucket) readOnce(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	a := attempts{b: b, op: opRead}
	err = a.try(ctx, link.Request{Bytes: length}, func(ctx context.Context, t *link.Transfer) (_ int64, err error) {
		data, size, err = b.readChecked(ctx, t, key, offset, length)
		return int64(len(data)), err
	})
	return data, size, err
}

// readChecked is one attempt of a read. It checks that nothing is missing.
func (b *Bucket) readChecked(ctx context.Context, t *link.Transfer, key string, offset, length int64) ([]byte, int64, error) {
	r := b.hedged(ctx, t, opRead, length, func(ctx context.Context) reply {
		data, size, err := b.raw.ReadRange(ctx, key, offset, length)
		if err != nil {
			return reply{err: err}
		}
		want := min(length, max(size-offset, 0))
		if int64(len(data)) != want {
			return reply{err: fmt.Errorf("%d bytes of %d at %d of %d: %w", len(data), want, offset, size, ErrShort)}
		}
		b.metrics.bytes.WithLabelValues(string(opRead)).Add(float64(len(data)))
		return reply{data: data, size: size}
	})
	return r.data, r.size, r.err
}

// ErrOrder ends a listing without a retry. A retry from the last key would omit the keys that came out of order, and
// the listing would look complete.
var ErrOrder = errors.New("out of order")

// List yields all keys that start with prefix and are greater than after, in byte order. It reads at most a page ahead
// of its consumer. A failed step is retried from the last key: see [Options.RetryFor]. The last error is
// yielded with an empty key, and the sequence ends. Objects that are created or deleted in the meantime may or may not
// appear.
func (b *Bucket) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := RequireSorted(b); err != nil {
			yield("", err)
			return
		}
		a := attempts{b: b, op: opList}
		for last := after; ; {
			if ctx.Err() != nil {
				yield("", fmt.Errorf("list %s: %w", prefix, context.Cause(ctx)))
				return
			}
			next, stopped, err := b.listOnce(ctx, &a, prefix, last, yield)
			if stopped || err == nil {
				return
			}
			if next != last {
				last = next
				a = attempts{b: b, op: opList} // the step after last is a call of its own
				a.begin()
			}
			if final(err) || errors.Is(err, ErrOrder) || a.spent(ctx, err) {
				yield("", fmt.Errorf("list %s: %d attempts after key %q: %w", prefix, a.made, last, eof.Hide(markUnavailable(err))))
				return
			}
			if cause := a.wait(ctx, prefix, err); cause != nil {
				yield("", eof.Hide(fmt.Errorf("list %s: %w; last error: %w", prefix, cause, err)))
				return
			}
		}
	}
}

// listOnce lists from after on, until the end, an error or the consumer stops. The deadline runs only while the store
// works, not the consumer. It restarts with each key, and with each page that has none.
func (b *Bucket) listOnce(ctx context.Context, a *attempts, prefix, after string, yield func(string, error) bool) (last string, stopped bool, err error) {
	a.begin()
	limit := b.opts.RequestTimeout
	ctx, cancel := context.WithCancelCause(b.contact.connection(ctx))
	defer cancel(nil)
	timer := time.AfterFunc(limit, func() { cancel(&timeoutError{limit}) })
	defer timer.Stop()
	var working time.Duration
	since := time.Now()
	last = after
	for key, lerr := range b.raw.List(ctx, prefix, after) {
		if lerr != nil {
			err = withTimeoutCause(ctx, lerr)
			break
		}
		b.contact.saw(nil)
		if key == "" || strings.HasSuffix(key, "/") { // progress, or a folder that a console has made
			timer.Reset(limit)
			continue
		}
		if key <= last {
			err = fmt.Errorf("the store lists %q after %q, %w", key, last, ErrOrder)
			break
		}
		timer.Stop()
		working += time.Since(since)
		last = key
		if !yield(key, nil) {
			stopped = true
			break
		}
		since = time.Now()
		timer.Reset(limit)
	}
	if !stopped {
		working += time.Since(since)
	}
	if err == nil && !stopped && ctx.Err() != nil {
		// The listing stopped without an error. It must not look complete.
		err = context.Cause(ctx)
	}
	b.metrics.done(opList, err, working)
	b.contact.saw(err)
	return last, stopped, err
}
