package drivers_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

// ownOpener opens own://, as a program's own scheme.
type ownOpener struct{}

func (ownOpener) OpenBucketURL(_ context.Context, u *url.URL) (*blob.Bucket, error) {
	if u.RawQuery != "" {
		return nil, fmt.Errorf("open %v: unknown parameter", u)
	}
	return memblob.OpenBucket(nil), nil
}

func init() { blob.DefaultURLMux().RegisterBucket("own", ownOpener{}) }

func TestRegisteredScheme(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blobstore.Raw {
		return drivers.OpenRawForTest(t, "own://?prefix=p/")
	})

	_, err := drivers.Open(t.Context(), "own://me:SECRET@host/x?key2=SECRET", blobstore.Options{})
	require.ErrorContains(t, err, "unknown parameter")
	require.NotContains(t, err.Error(), "SECRET")
	_, err = drivers.Open(t.Context(), "nonsense://x", blobstore.Options{})
	require.ErrorContains(t, err, "mem, own")
}

func TestFromGoCloud(t *testing.T) {
	own := memblob.OpenBucket(nil)
	b := blobstore.FromGoCloud(own, blobstore.Options{})
	require.NoError(t, b.Probe(t.Context()))
	require.NoError(t, b.Create(t.Context(), "k", []byte("two "), []byte("parts")))
	require.NoError(t, b.Close())
	data, err := own.ReadAll(t.Context(), "k")
	require.NoError(t, err, "the program's bucket stays open")
	require.Equal(t, "two parts", string(data))
	require.NoError(t, own.Close())
}

// memDriver returns a new driver of memblob, which exports only the bucket around it. It replaces
// blob.NewBucket for a moment, so the test must not be parallel.
func memDriver() (d driver.Bucket) {
	newBucket := blob.NewBucket
	defer func() { blob.NewBucket = newBucket }()
	blob.NewBucket = func(inner driver.Bucket) *blob.Bucket {
		d = inner
		return newBucket(inner)
	}
	memblob.OpenBucket(nil)
	return d
}

// flawed is a working driver with the flaws that a test turns on.
type flawed struct {
	driver.Bucket
	readsLost, listsLost bool // they fail with the code NotFound
	writesFail           bool // after the first part
	writesLost           bool // they succeed under another key
}

var errLost = errors.New("no such host")

func (f *flawed) ErrorCode(err error) gcerrors.ErrorCode {
	if errors.Is(err, errLost) {
		return gcerrors.NotFound
	}
	return f.Bucket.ErrorCode(err)
}

func (f *flawed) NewRangeReader(ctx context.Context, key string, offset, length int64, o *driver.ReaderOptions) (driver.Reader, error) {
	if f.readsLost {
		return nil, errLost
	}
	return f.Bucket.NewRangeReader(ctx, key, offset, length, o)
}

func (f *flawed) ListPaged(ctx context.Context, o *driver.ListOptions) (*driver.ListPage, error) {
	if f.listsLost {
		return nil, errLost
	}
	return f.Bucket.ListPaged(ctx, o)
}

func (f *flawed) NewTypedWriter(ctx context.Context, key, contentType string, o *driver.WriterOptions) (driver.Writer, error) {
	if f.writesLost {
		key = "lost"
	}
	w, err := f.Bucket.NewTypedWriter(ctx, key, contentType, o)
	if f.writesFail {
		w = failingWriter{w}
	}
	return w, err
}

type failingWriter struct{ driver.Writer }

func (w failingWriter) Write(p []byte) (int, error) {
	n, _ := w.Writer.Write(p)
	return n, errLost
}

func TestForeignDriverIsNotTrusted(t *testing.T) {
	f := &flawed{Bucket: memDriver()}
	own := blob.NewBucket(f)
	defer own.Close()
	b := blobstore.FromGoCloud(own, blobstore.Options{MaxAttempts: 1})
	require.NoError(t, b.Create(t.Context(), "k", []byte("x")))

	f.writesLost = true
	require.ErrorContains(t, b.Raw().Create(t.Context(), "absent", [][]byte{{1}}), "does not prove")
	f.writesLost = false

	f.writesFail = true
	require.ErrorContains(t, b.Raw().Create(t.Context(), "part", [][]byte{{1}, {2}}), "no such host")
	_, _, err := b.ReadRange(t.Context(), "part", 0, 1)
	require.ErrorIs(t, err, fs.ErrNotExist, "a failed write stores nothing")

	f.readsLost = true
	for _, f.listsLost = range []bool{false, true} {
		_, _, err = b.ReadRange(t.Context(), "k", 0, 1)
		require.ErrorContains(t, err, "no such host")
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
}
