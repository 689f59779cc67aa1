package keystore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys"
)

const (
	// createTimeout is as long as a bucket retries a read. Without it, a create would wait for ever.
	createTimeout = time.Minute
	// impatientTimeout bounds one operation with its retries; see Impatient.
	impatientTimeout = 10 * time.Second
)

type impatientKey struct{}

// Impatient returns a context in which the key store counts as unreachable once an operation has taken 10 s. It is
// for a caller that can go on without the key store. Others wait as long as the bucket retries.
func Impatient(ctx context.Context) context.Context {
	return context.WithValue(ctx, impatientKey{}, true)
}

// operationContext applies Impatient to one operation.
func operationContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Value(impatientKey{}) == nil {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, impatientTimeout)
}

// errAbsent stands for fs.ErrNotExist, which callers would take for a missing log or for lost entries.
var errAbsent = errors.New("no such object")

// objects is a bucket whose failures are all keys.ErrUnreachable.
type objects struct{ bucket *blobstore.Bucket }

// failure does not wrap err, for the reason given at errAbsent.
func (o objects) failure(ctx context.Context, err error) error {
	switch {
	case err == nil, errors.Is(err, blobstore.ErrUnsorted): // waiting does not help with that
		return err
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %s: %w", keys.ErrUnreachable, o.bucket.URL(), context.Cause(ctx))
	}
	return fmt.Errorf("%w: %s: %v", keys.ErrUnreachable, o.bucket.URL(), err)
}

func (o objects) read(ctx context.Context, key string) ([]byte, error) {
	bounded, cancel := operationContext(ctx)
	defer cancel()
	data, _, err := o.bucket.ReadRange(bounded, key, 0, objectBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", key, errAbsent)
	}
	return data, o.failure(ctx, err)
}

func (o objects) load(ctx context.Context, key string, object any) error {
	data, err := o.read(ctx, key)
	if err != nil {
		return err
	}
	return decode(key, data, object)
}

// errTaken: a create found other bytes under its key.
var errTaken = errors.New("exists with other content")

func (o objects) create(ctx context.Context, key string, data []byte) error {
	bounded, cancel := operationContext(ctx)
	defer cancel()
	bounded, cancelCreate := context.WithTimeout(bounded, createTimeout)
	defer cancelCreate()
	// The background view does not hedge. A second request could arrive after the key's erasure, and store it again.
	err := o.bucket.Background().Create(bounded, key, data)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s %w", key, errTaken)
	}
	return o.failure(ctx, err)
}

func (o objects) delete(ctx context.Context, key string) error {
	bounded, cancel := operationContext(ctx)
	defer cancel()
	return o.failure(ctx, o.bucket.Delete(bounded, key))
}

// numbered lists the generations below a prefix, oldest first.
func (o objects) numbered(ctx context.Context, prefix string) (all []uint64, _ error) {
	bounded, cancel := operationContext(ctx)
	defer cancel()
	for key, err := range o.bucket.List(bounded, prefix, "") {
		if err != nil {
			return nil, o.failure(ctx, err)
		}
		if n, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 16, 64); err == nil && key == fmt.Sprintf("%s%016x", prefix, n) {
			all = append(all, n)
		}
	}
	return all, nil
}

// clusterKey returns the id that the root names, or the zero ID if there is no root.
func (o objects) clusterKey(ctx context.Context) (keys.ID, error) {
	var r root
	err := o.load(ctx, rootKey, &r)
	switch {
	case errors.Is(err, errAbsent):
		return keys.ID{}, nil
	case err == nil && r.ClusterKey.IsZero():
		err = fmt.Errorf("%s %w", rootKey, errDamaged)
	}
	if err != nil && !errors.Is(err, keys.ErrUnreachable) {
		err = fmt.Errorf("%s: %w", o.bucket.URL(), err)
	}
	return r.ClusterKey, err
}

// erase records the erasure before it deletes the key. So a backup never copies the key
// of an erasure that was interrupted, and a node that lists the records misses none.
func (o objects) erase(ctx context.Context, id keys.ID) error {
	if err := o.mark(ctx, erasedPrefix+id.String()); err != nil {
		return err
	}
	if err := o.delete(ctx, keysPrefix+id.String()); err != nil {
		return err
	}
	return o.unlink(ctx, id)
}
