package bench

import (
	"context"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// Requests of every kind pass the proxy with signature and condition, and none before its time.
func TestLateProxy(t *testing.T) {
	s := stores.Start(t, stores.S3)
	s.Setenv(t)
	var delayed, delay atomic.Int64
	addr, stop, err := startLateProxy(s.Addr(), func() time.Duration {
		delayed.Add(1)
		return time.Duration(delay.Load())
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, stop()) }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b, err := drivers.Open(ctx, s.URLVia(t, addr), blobstore.Options{})
	require.NoError(t, err)
	defer b.Close()

	require.NoError(t, b.Create(ctx, "a/1", []byte("first")))
	data, _, err := b.ReadRange(ctx, "a/1", 1, 3)
	require.NoError(t, err)
	require.Equal(t, "irs", string(data))
	require.NoError(t, b.Delete(ctx, "a/2"))
	require.EqualValues(t, 3, delayed.Load())
	require.ErrorIs(t, b.Create(ctx, "a/1", []byte("other")), fs.ErrExist)

	delay.Store(int64(time.Hour))
	short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	_, _, err = b.ReadRange(short, "a/1", 0, 1)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestLateBucket(t *testing.T) {
	flagsOf := func(bucket string) []string {
		flags, stop, err := lateBucket(bucket, lateness{creates: 40 * time.Millisecond, jitter: 20 * time.Millisecond})
		require.NoError(t, err)
		require.NoError(t, stop())
		return flags
	}
	for _, bucket := range []string{"gs://b", "s3://b?region=r", "s3://b?endpoint=https://store"} {
		require.Equal(t, []string{"--bucket", bucket, "--delay", "40ms", "--jitter", "20ms"}, flagsOf(bucket))
	}
	flags := flagsOf("s3://b?endpoint=http://store:9000&prefix=p/")
	require.Len(t, flags, 2)
	require.Regexp(t, `^s3://b\?endpoint=http%3A%2F%2F127\.0\.0\.1%3A\d+&prefix=p%2F$`, flags[1])
}
