package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/uncleared"
)

// ContentType is the content type of all objects. gocloud's Upload requires one, and it must not be guessed from the
// bytes.
const ContentType = "application/octet-stream"

// cloud is a store behind a gocloud driver whose error codes are reliable: memblob. For any other driver, see
// [foreign].
type cloud struct{ bucket *blob.Bucket }

// ReliableRaw returns the store behind a gocloud driver whose error codes are reliable. Its Close closes b.
func ReliableRaw(b *GoCloudBucket) Raw { return &cloud{bucket: b} }

// Create uses Upload, because WriteAll hashes the bytes twice.
func (c *cloud) Create(ctx context.Context, key string, parts [][]byte) error {
	err := c.bucket.Upload(ctx, key, NewPartsReader(parts), &blob.WriterOptions{
		ContentType: ContentType,
		IfNotExist:  true,
	})
	switch gcerrors.Code(err) {
	case gcerrors.FailedPrecondition, gcerrors.AlreadyExists:
		return fmt.Errorf("%w: %w", fs.ErrExist, err)
	}
	return c.classify(err)
}

func (c *cloud) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if ctx.Err() != nil { // memblob does not check the context
		return nil, 0, context.Cause(ctx)
	}
	if offset < 0 || length < 0 {
		return nil, 0, fmt.Errorf("negative range: offset %d, length %d", offset, length)
	}
	ask := length
	if length > ObjectBytesMax {
		ask = -1 // to the end; offset + length could overflow in a header
	}
	r, err := c.bucket.NewRangeReader(ctx, key, offset, ask, nil)
	if err != nil {
		return c.pastEnd(ctx, key, offset, err)
	}
	defer r.Close() // read only, so the error does not matter
	size := r.Size()
	data := uncleared.Bytes(int(max(min(length, size-offset), 0)))
	if n, err := storecall.ReadFull(ctx, r, data); err != nil {
		return nil, 0, fmt.Errorf("%d bytes of %d: %w", n, len(data), err)
	}
	return data, size, nil
}

// pastEnd distinguishes a range past the end from other failures. Most stores refuse it with a code that gocloud does
// not translate.
func (c *cloud) pastEnd(ctx context.Context, key string, offset int64, err error) ([]byte, int64, error) {
	switch gcerrors.Code(err) {
	case gcerrors.NotFound:
		return nil, 0, c.classify(err)
	case gcerrors.Canceled, gcerrors.DeadlineExceeded, gcerrors.PermissionDenied:
		return nil, 0, err
	}
	attrs, aerr := c.bucket.Attributes(ctx, key)
	if aerr != nil || offset < attrs.Size {
		return nil, 0, err
	}
	return []byte{}, attrs.Size, nil
}

// List reads and drops what comes before after.
func (c *cloud) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		it := c.bucket.List(&blob.ListOptions{Prefix: prefix})
		for {
			if ctx.Err() != nil {
				yield("", context.Cause(ctx))
				return
			}
			obj, err := it.Next(ctx)
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				yield("", c.classify(err))
				return
			}
			if storecall.TellSize(ctx, obj.Key, obj.Size); obj.Key > after && !yield(obj.Key, nil) {
				return
			}
		}
	}
}

func (c *cloud) Delete(ctx context.Context, key string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return c.classify(c.bucket.Delete(ctx, key))
}

// Close may be called again, unlike gocloud's.
func (c *cloud) Close() error {
	if err := c.bucket.Close(); err != nil && gcerrors.Code(err) != gcerrors.FailedPrecondition {
		return err
	}
	return nil
}

// classify wraps an error according to its gocloud code, for example with fs.ErrNotExist.
func (c *cloud) classify(err error) error {
	switch code := gcerrors.Code(err); {
	case code == gcerrors.NotFound:
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	case code == gcerrors.PermissionDenied:
		return fmt.Errorf("%w: %w", fs.ErrPermission, err)
	case code == gcerrors.ResourceExhausted && !DiskFull(err): // a driver may use this code for a full disk
		return &ThrottledError{Err: err}
	}
	return err
}
