package node_test

import (
	"context"
	"crypto/rand"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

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

// ownOpener opens own://NAME, which keeps its objects when it is closed, and with ?overwrite a driver that
// ignores IfNotExist.
type ownOpener map[string]driver.Bucket

func init() { blob.DefaultURLMux().RegisterBucket("own", ownOpener{}) }

func (o ownOpener) OpenBucketURL(_ context.Context, u *url.URL) (*blob.Bucket, error) {
	if o[u.Host] == nil {
		o[u.Host] = memDriver()
	}
	if u.Query().Has("overwrite") {
		return blob.NewBucket(overwriting{o[u.Host]}), nil
	}
	return blob.NewBucket(o[u.Host]), nil
}

type overwriting struct{ driver.Bucket }

func (o overwriting) NewTypedWriter(ctx context.Context, key, contentType string, opts *driver.WriterOptions) (driver.Writer, error) {
	_ = o.Delete(ctx, key, &driver.DeleteOptions{}) // mostly there is nothing
	return o.Bucket.NewTypedWriter(ctx, key, contentType, opts)
}

// TestGoCloudBucket: a program's own bucket and its own scheme both hold a log, and
// both are probed.
func TestGoCloudBucket(t *testing.T) {
	ctx, at, dir := t.Context(), "own://"+rand.Text(), t.TempDir()
	own, err := blob.OpenBucket(ctx, at)
	require.NoError(t, err)
	n, err := node.Open(ctx, node.Config{GoCloudBucket: own, DataDir: dir})
	require.NoError(t, err)
	log, err := n.Client().Create(ctx, "orders", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(ctx)
	require.NoError(t, err)
	lsn, err := w.Append(ctx, []byte("order 1"))
	require.NoError(t, err)
	require.NoError(t, n.Close())

	_, err = node.Open(ctx, node.Config{GoCloudBucket: own, Bucket: at, DataDir: dir})
	require.ErrorContains(t, err, "two buckets")
	_, err = node.Open(ctx, node.Config{GoCloudBucket: own})
	require.ErrorContains(t, err, "no data directory")
	require.NoError(t, own.Close(), "the node has left it open")

	n, err = node.Open(ctx, node.Config{Bucket: at, DataDir: dir})
	require.NoError(t, err)
	log, err = n.Client().Log(ctx, "orders")
	require.NoError(t, err)
	var entries []string
	for e, err := range log.Read(ctx, wpd.From(lsn)) {
		require.NoError(t, err)
		entries = append(entries, string(e.Data))
	}
	require.Equal(t, []string{"order 1"}, entries)
	require.NoError(t, n.Close())

	at = "own://" + rand.Text() + "?overwrite"
	own, err = blob.OpenBucket(ctx, at)
	require.NoError(t, err)
	defer own.Close()
	for _, c := range []node.Config{{GoCloudBucket: own}, {Bucket: at}} {
		c.DataDir = t.TempDir()
		_, err = node.Open(ctx, c)
		require.ErrorAs(t, err, new(*node.UnsafeBucketError))
	}
}
