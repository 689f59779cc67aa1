package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// Create stores the concatenation of parts under key, if nothing is there.
//
//   - nil: exactly these bytes are stored, and durable. An existing object with the same length and the same first and
//     last 64 bytes counts as this call's own, from an attempt whose response was lost. A response counts only with
//     the store's proof, such as an ETag; without it the object is read back.
//   - [ExistsError] (fs.ErrExist): a different object has the key, and nothing was stored.
//   - [ErrKey], [ErrTooLarge]: nothing was done.
//   - [UnknownError] ([ErrUnknown]): ctx ended first, or the outcome cannot be known until a restart
//     ([filebucket.ErrPoisoned], or a [ProbeError]). The object may exist, or may still appear.
//   - [ProbeError] without [ErrUnknown]: the store has become unsafe since [Bucket.Probe]. Nothing was done.
//   - any other error: nothing was done. It wraps the context's cause if ctx ended before the first attempt, for example
//     while it waited for the concurrency limit. Otherwise the store cannot create a deleted key again.
//
// Every other failure is retried with the same bytes until ctx ends. That includes denied access and a full disk,
// because an operator may fix them. The logger, the metric wpd_blobstore_creates_failing and
// [Bucket.CreateFailure] report them.
//
// parts must not change until Create returns; they are not changed by it.
func (b *Bucket) Create(ctx context.Context, key string, parts ...[]byte) error {
	return b.createWithin(ctx, ObjectBytesMax, key, parts)
}

// largeBytesMax bounds CreateLarge, whose object must still be sent within one attempt's timeout.
const largeBytesMax = 128 << 20

// CreateLarge is [Bucket.Create] for an object of up to 128 MiB, such as an exported file. wpd's own drivers send it in
// one request. Another driver may take several, so do not use it to decide between two writers.
func (b *Bucket) CreateLarge(ctx context.Context, key string, parts ...[]byte) error {
	return b.createWithin(ctx, largeBytesMax, key, parts)
}

func (b *Bucket) createWithin(ctx context.Context, limit int64, key string, parts [][]byte) error {
	if err := filebucket.CheckKey(key); err != nil {
		return err
	}
	if n := Size(parts); n > limit {
		return fmt.Errorf("create %s: %d bytes, more than %d: %w", key, n, limit, ErrTooLarge)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("create %s: nothing was sent: %w", key, context.Cause(ctx))
	}
	if err := b.condition.failure(); err != nil {
		return fmt.Errorf("create %s: nothing was sent: %w", key, err)
	}
	a := attempts{b: b, op: opCreate}
	defer b.recovered(&a)
	ctx, versions := watchVersionIDs(ctx)
	if err := b.create(ctx, &a, key, parts); err != nil {
		return err
	}
	return b.confirmCondition(ctx, &a, key, versions.seen())
}

// confirmCondition waits until a create that the store has accepted may count as conditional.
func (b *Bucket) confirmCondition(ctx context.Context, a *attempts, key string, hasVersion bool) error {
	for {
		err := b.condition.confirm(ctx, hasVersion)
		if err == nil {
			return nil
		}
		if brokenPromise(err) {
			return &UnknownError{Key: key, Attempts: a.made, Last: errMayHaveReplaced, Cause: err}
		}
		b.failed(a, key, err)
		if cause := retry.Sleep(ctx, b.opts.BackoffMax); cause != nil {
			return &UnknownError{Key: key, Attempts: a.made, Last: err, Cause: cause}
		}
	}
}

var errMayHaveReplaced = errors.New("the store accepted the create, which may have replaced an object")

// create makes attempts until the outcome is known.
func (b *Bucket) create(ctx context.Context, a *attempts, key string, parts [][]byte) error {
	var last error
	var writes keyWrites
	size := Size(parts)
	absent := 0 // attempts that the store has refused although it has no such object
	for {
		if err := b.condition.failure(); err != nil && a.made > 0 { // another attempt could replace an object
			return &UnknownError{Key: key, Attempts: a.made, Last: last, Cause: err}
		}
		err := a.try(ctx, link.Request{Bytes: size}, func(ctx context.Context, t *link.Transfer) (int64, error) {
			return size, b.createOnce(ctx, t, &writes, key, parts)
		})
		switch {
		case err == nil:
			b.created(a, key, parts)
			return nil
		case errors.Is(err, ErrKey):
			return err
		case notSent(err) && a.made == 0:
			return fmt.Errorf("create %s: %w", key, err)
		case notSent(err):
			return &UnknownError{Key: key, Attempts: a.made, Last: last, Cause: context.Cause(ctx)}
		case errors.Is(err, filebucket.ErrPoisoned):
			return &UnknownError{Key: key, Attempts: a.made, Last: err, Cause: err}
		case throttled(err) && !keyBusy(err):
			// Reading back would add load to the store. The next attempt reveals the outcome.
		default:
			taken := errors.Is(err, fs.ErrExist)
			reading := ctx
			if taken && writes.unrefused.Load() == 1 { // the only request was refused, so the object's version is older
				reading, _ = watchVersionIDs(ctx)
			}
			settled, rerr := b.settle(reading, a, key, parts, err)
			if settled {
				return rerr
			}
			if taken && rerr == nil {
				absent++
			}
			if absent >= attemptsMin && b.contact.deleteMarkers.Load() {
				return deletedKeyError(key, a.made, absent)
			}
			if rerr != nil {
				a.readBack(rerr)
				err = fmt.Errorf("%w; reading back: %w", err, rerr)
			}
		}
		b.failed(a, key, err)
		last = err
		if cause := a.wait(ctx, key, err); cause != nil {
			return &UnknownError{Key: key, Attempts: a.made, Last: err, Cause: cause}
		}
	}
}

var errDeletedKey = errors.New("the store refuses to create a key that was deleted, as Ceph RGW 16 does once a bucket has had versioning: " +
	"use a bucket that has never had it")

// deletedKeyError ends a create whose key has a delete marker that the store takes for an object.
func deletedKeyError(key string, attempts, refused int) error {
	if refused < attempts {
		return &UnknownError{Key: key, Attempts: attempts, Last: errDeletedKey, Cause: errDeletedKey}
	}
	return fmt.Errorf("create %s: %w", key, errDeletedKey)
}

// settle reads back the key after a failed create. The outcome is settled if it holds these bytes (a nil error) or
// different ones (an *ExistsError). Otherwise err is the error of the read, if any.
func (b *Bucket) settle(ctx context.Context, a *attempts, key string, parts [][]byte, failure error) (settled bool, err error) {
	taken := errors.Is(failure, fs.ErrExist)
	read := func(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
		if taken || offset > 0 { // only the first read is at offset 0, and it has found an object
			return b.readExisting(ctx, a, key, offset, length)
		}
		return b.readOnce(ctx, key, offset, length)
	}
	state, exists, err := compareStored(ctx, read, key, parts)
	if state == keyOther && !taken {
		// The store has not said that the key is taken, and a proxy may have answered the read. Its page
		// passes for an object only at offset 0.
		_, _, err = b.readOnce(ctx, key, 1, 1)
	}
	switch {
	case err != nil:
		return false, err
	case state == keyOwn:
		b.metrics.conflicts.WithLabelValues("own").Inc()
		b.created(a, key, parts)
		return true, nil
	case state == keyOther:
		b.metrics.conflicts.WithLabelValues("other").Inc()
		return true, exists
	}
	return false, nil
}

// readExisting reads from an object that a create has found, and repeats the read while its failure is temporary.
// Starting over would send the whole object again, and would need all requests to succeed in a row.
func (b *Bucket) readExisting(ctx context.Context, create *attempts, key string, offset, length int64) (data []byte, size int64, err error) {
	a := attempts{b: b, op: opRead}
	for {
		err = a.try(ctx, link.Request{Bytes: length}, func(ctx context.Context, t *link.Transfer) (_ int64, err error) {
			data, size, err = b.readChecked(ctx, t, storecall.Read{Key: key, Offset: offset, Length: length})
			return int64(len(data)), err
		})
		if err == nil || notSent(err) || !temporary(err) {
			return data, size, err
		}
		a.readBack(err)
		b.failed(create, key, fmt.Errorf("reading back: %w", err))
		if a.wait(ctx, key, err) != nil {
			return nil, 0, err // the create's own wait reports the cause
		}
	}
}

// failed records a failure that will be retried.
func (b *Bucket) failed(a *attempts, key string, err error) {
	if !a.failing {
		b.metrics.failing.Inc()
		a.failing = true
	}
	b.failing.note(a, key, err)
}

// created counts a call that has succeeded.
func (b *Bucket) created(a *attempts, key string, parts [][]byte) {
	b.metrics.bytes.WithLabelValues(string(opCreate)).Add(float64(Size(parts)))
	if a.made > 1 {
		b.opts.Logger.Info("create succeeded after failures", "key", key, "attempts", a.made)
	}
}

// recovered removes a finished call from the gauge of failing creates.
func (b *Bucket) recovered(a *attempts) {
	if a.failing {
		b.metrics.failing.Dec()
		b.failing.forget(a)
		a.failing = false
	}
}
