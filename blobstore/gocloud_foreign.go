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
)

// GoCloudBucket is gocloud's blob.Bucket, under a name that other packages can use
// without importing gocloud.
type GoCloudBucket = blob.Bucket

// FromGoCloud makes a bucket over a program's own gocloud bucket. Its driver must
// honour WriterOptions.IfNotExist atomically, store an object durably before the
// writer's Close returns, and list keys in byte order. Call Bucket.Probe before
// relying on it; node.Config.GoCloudBucket does both.
//
// The caller keeps b: closing the returned bucket leaves it open.
func FromGoCloud(b *GoCloudBucket, opts Options) *Bucket {
	raw := &foreign{cloud: cloud{bucket: b}, borrowed: true}
	return NewAt(raw, Place{URL: "(the program's gocloud bucket)"}, opts)
}

// ForeignRaw returns the store behind a gocloud driver of unknown quality. Its Close closes b.
func ForeignRaw(b *GoCloudBucket) Raw { return &foreign{cloud: cloud{bucket: b}} }

// foreign is a store behind a gocloud driver of unknown quality. Its NotFound proves nothing: gocloud's own drivers
// also give that code to a missing bucket, a proxy's 404, a 403 (gcsblob) and a host name that does not resolve
// (azureblob).
type foreign struct {
	cloud
	borrowed bool // the program closes the bucket
}

// Create cancels a write that has failed before it closes the writer. gocloud's Upload
// does not, and a driver would then store the part that it has.
func (f *foreign) Create(ctx context.Context, key string, parts [][]byte) error {
	writing, abort := context.WithCancel(ctx)
	defer abort()
	w, err := f.bucket.NewWriter(writing, key, &blob.WriterOptions{ContentType: ContentType, IfNotExist: true})
	if err == nil {
		if _, err = io.Copy(w, NewPartsReader(parts)); err != nil {
			abort()
		}
		if cerr := w.Close(); err == nil {
			err = cerr
		}
	}
	if err == nil { // gocloud does not pass the store's proof on
		return ReceiptBare.Confirm(ctx, f, key, parts)
	}
	if _, answered := AnswerOf(err); answered {
		return ClassifyCreate(ctx, f, key, err)
	}
	if code := gcerrors.Code(err); code == gcerrors.FailedPrecondition || code == gcerrors.AlreadyExists {
		return fmt.Errorf("%w: %w", fs.ErrExist, err)
	}
	return Classify(f.classify(err))
}

func (f *foreign) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := f.cloud.ReadRange(ctx, key, offset, length)
	if err = f.checked(ctx, key, err); errors.Is(err, errListed) { // it may have been created in between
		data, size, err = f.cloud.ReadRange(ctx, key, offset, length)
		err = f.checked(ctx, key, err)
	}
	return data, size, err
}

func (f *foreign) Delete(ctx context.Context, key string) error {
	return f.checked(ctx, key, f.cloud.Delete(ctx, key))
}

var errListed = errors.New("the driver does not find an object that it lists")

// checked keeps fs.ErrNotExist only if the service itself said so, or if a listing succeeds and lacks the key.
func (f *foreign) checked(ctx context.Context, key string, err error) error {
	a, answered := AnswerOf(err)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return Classify(err)
	case answered && a.Missing():
		return err
	}
	// A key comes first among those that start with it.
	first, _, lerr := f.bucket.ListPage(ctx, blob.FirstPageToken, 1, &blob.ListOptions{Prefix: key})
	switch {
	case lerr != nil:
		return fmt.Errorf("%v; and a listing to confirm that: %w", err, Classify(lerr))
	case len(first) > 0 && first[0].Key == key:
		return fmt.Errorf("%w: %v", errListed, err)
	}
	return err
}

// isDirectory reports whether a gocloud driver has listed a directory as an object.
var isDirectory = func(*blob.ListObject) bool { return false }

// RegisterDirectories sets how directories are recognized. Only Azure lists them, and that takes its SDK.
// Call it from an init function.
func RegisterDirectories(is func(*blob.ListObject) bool) { isDirectory = is }

// progressKeys is how many dropped keys count as one step of a listing: as many as in
// the largest page of any built-in store.
const progressKeys = 5000

// List reads and drops what comes before after, because gocloud can't start at a key.
// Meanwhile it yields empty keys, which show that the store responds.
func (f *foreign) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		it := f.bucket.List(&blob.ListOptions{Prefix: prefix})
		for last, dropped := "", 0; ; {
			if ctx.Err() != nil {
				yield("", context.Cause(ctx))
				return
			}
			obj, err := it.Next(ctx)
			if err == io.EOF { // a wrapped one is a broken connection
				return
			}
			if err != nil {
				yield("", Classify(f.classify(err)))
				return
			}
			if isDirectory(obj) {
				continue
			}
			if obj.Key <= last {
				yield("", fmt.Errorf("the store lists %q after %q, %w", obj.Key, last, ErrOrder))
				return
			}
			if last = obj.Key; last > after {
				if storecall.TellSize(ctx, last, obj.Size); !yield(last, nil) {
					return
				}
			} else if dropped++; dropped%progressKeys == 0 && !yield("", nil) {
				return
			}
		}
	}
}

func (f *foreign) Close() error {
	if f.borrowed {
		return nil
	}
	return f.cloud.Close()
}
