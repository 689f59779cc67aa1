package blobstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/eof"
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
	return b.Read(ctx, storecall.Read{Key: key, Offset: offset, Length: length})
}

// Read is [Bucket.ReadRange] with options.
func (b *Bucket) Read(ctx context.Context, r storecall.Read) (data []byte, size int64, err error) {
	if err := filebucket.CheckKey(r.Key); err != nil {
		return nil, 0, err
	}
	if r.Offset < 0 || r.Length < 0 {
		return nil, 0, fmt.Errorf("read %s: negative range: offset %d, length %d", r.Key, r.Offset, r.Length)
	}
	return b.read(ctx, r)
}

// readWhole reads a range in one request, which it retries.
func (b *Bucket) readWhole(ctx context.Context, r storecall.Read, divisible bool) (data []byte, size int64, err error) {
	transfer := link.Request{Bytes: b.readSizes.expect(r.Offset, r.Length), Divisible: divisible, Flow: r.Flow}
	err = b.bounded(ctx, opRead, r.Key, transfer, func(ctx context.Context, t *link.Transfer) (_ int64, err error) {
		data, size, err = b.readChecked(ctx, t, r)
		return int64(len(data)), err
	})
	if err != nil {
		return nil, 0, err
	}
	b.readSizes.record(r.Offset, r.Length, int64(len(data)))
	return data, size, nil
}

// readOnce is one attempt, for reading back.
func (b *Bucket) readOnce(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	a := attempts{b: b, op: opRead}
	err = a.try(ctx, link.Request{Bytes: length}, func(ctx context.Context, t *link.Transfer) (_ int64, err error) {
		data, size, err = b.readChecked(ctx, t, storecall.Read{Key: key, Offset: offset, Length: length})
		return int64(len(data)), err
	})
	return data, size, err
}

// readChecked is one attempt of a read. It checks that nothing is missing.
func (b *Bucket) readChecked(ctx context.Context, t *link.Transfer, r storecall.Read) ([]byte, int64, error) {
	if r.Seen != nil {
		ctx = withArrival(ctx, r.Seen)
	}
	result := b.hedged(ctx, t, opRead, r.Length, func(ctx context.Context) reply {
		data, size, err := b.raw.ReadRange(ctx, r.Key, r.Offset, r.Length)
		if err != nil {
			return reply{err: err}
		}
		want := min(r.Length, max(size-r.Offset, 0))
		if int64(len(data)) != want {
			return reply{err: fmt.Errorf("%d bytes of %d at %d of %d: %w", len(data), want, r.Offset, size, ErrShort)}
		}
		b.metrics.bytes.WithLabelValues(string(opRead)).Add(float64(len(data)))
		return reply{data: data, size: size}
	})
	return result.data, result.size, result.err
}

// withArrival sets [storecall.Progress.Arrived].
func withArrival(ctx context.Context, arrived func(data []byte)) context.Context {
	p := storecall.ProgressOf(ctx)
	p.Arrived = arrived
	return storecall.WithProgress(ctx, p)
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
			if final(err) || errors.Is(err, ErrOrder) || a.spent(err) {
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
