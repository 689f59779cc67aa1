package node_test

import (
	"context"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/node"
)

// ownOpener opens own:///path, and with ?overwrite a driver that ignores IfNotExist.
type ownOpener struct{}

func init() { blob.DefaultURLMux().RegisterBucket("own", ownOpener{}) }

func (ownOpener) OpenBucketURL(_ context.Context, u *url.URL) (*blob.Bucket, error) {
	files, err := filebucket.Open(u.Path)
	if err != nil {
		return nil, err
	}
	if u.Query().Has("overwrite") {
		return blob.NewBucket(overwriting{files.Driver()}), nil
	}
	return blob.NewBucket(files.Driver()), nil
}

type overwriting struct{ driver.Bucket }

func (o overwriting) NewTypedWriter(ctx context.Context, key, contentType string, opts *driver.WriterOptions) (driver.Writer, error) {
	_ = o.Delete(ctx, key, &driver.DeleteOptions{}) // mostly there is nothing
	return o.Bucket.NewTypedWriter(ctx, key, contentType, opts)
}

// TestGoCloudBucket: a program's own bucket and its own scheme both hold a log, and
// both are probed.
func TestGoCloudBucket(t *testing.T) {
	ctx, at, dir := t.Context(), "own://"+t.TempDir(), t.TempDir()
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

	at = "own://" + t.TempDir() + "?overwrite"
	own, err = blob.OpenBucket(ctx, at)
	require.NoError(t, err)
	defer own.Close()
	for _, c := range []node.Config{{GoCloudBucket: own}, {Bucket: at}} {
		c.DataDir = t.TempDir()
		_, err = node.Open(ctx, c)
		require.ErrorAs(t, err, new(*node.UnsafeBucketError))
	}
}
