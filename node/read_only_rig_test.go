package node_test

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// forbidWrites makes every create and delete of a store fail, and fails the test for it.
func forbidWrites(t *testing.T, f *blobtest.Faults) {
	f.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind != blobtest.Create && op.Kind != blobtest.Delete {
			return nil
		}
		t.Errorf("a read-only instance has sent a %s of %s", op.Kind, op.Key)
		return fs.ErrPermission
	})
}

// failOnWriteAttempt is a log that fails the test if a read-only instance had to stop one of its own writes.
type failOnWriteAttempt struct{ t *testing.T }

func (w failOnWriteAttempt) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "has tried to change an object") {
		w.t.Errorf("%s", line)
	}
	return len(line), nil
}

// openReader opens a read-only instance with credentials that cannot write. It is closed at the end of the test.
func (b *statelessBucket) openReader(c node.Config) (*instance, error) {
	t := b.t
	in := b.connect()
	forbidWrites(t, in.faults)
	c.ReadOnly = true
	c.Store = in.store
	c.Logger = slog.New(slog.NewTextHandler(failOnWriteAttempt{t}, nil))
	var err error
	if in.Node, err = node.Open(t.Context(), c); err == nil {
		t.Cleanup(func() { require.NoError(t, in.Close()) })
	}
	return in, err
}

func (b *statelessBucket) reader(c node.Config) *instance {
	b.t.Helper()
	in, err := b.openReader(c)
	require.NoError(b.t, err)
	return in
}

// writer starts a stateless instance that is closed at the end of the test, unless it has ended before.
func (b *statelessBucket) writer() *instance {
	in := b.start()
	b.t.Cleanup(in.kill)
	return in
}

// withReader runs a test in fake time, with a stateless node and a read-only instance on the cloud profile.
func withReader(t *testing.T, test func(t *testing.T, b *statelessBucket, writer, reader *instance)) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		writer := b.writer()
		test(t, b, writer, b.reader(node.Config{}))
	})
}

// pause holds all requests of an instance back until resume is called.
func (in *instance) pause() (resume func()) {
	rule := in.faults.Add(blobtest.Fault{Hang: true})
	return func() {
		rule.Remove()
		rule.Release()
	}
}

func openLog(t *testing.T, c *wpd.Client, name string) *wpd.Log {
	t.Helper()
	log, err := c.Log(t.Context(), name)
	require.NoError(t, err)
	return log
}

// arrival is what a follower got, and when.
type arrival struct {
	lsn  wpd.LSN
	data string
	err  error
	at   time.Time
}

// arrivals are those of a follower that waits all the time.
type arrivals chan arrival

// followLog follows a log from its start until the first error, or the end of the test.
func followLog(t *testing.T, c *wpd.Client, name string, opts ...wpd.ReadOption) arrivals {
	t.Helper()
	r, err := openLog(t, c, name).Reader(t.Context(), wpd.Earliest, append(opts, wpd.Follow())...)
	require.NoError(t, err)
	all := make(arrivals, 10_000)
	go func() {
		defer r.Close()
		for {
			e, err := r.Next(t.Context())
			all <- arrival{e.LSN, string(e.Data), err, time.Now()}
			if err != nil {
				return
			}
		}
	}()
	return all
}

func (all arrivals) next(t *testing.T) arrival {
	t.Helper()
	select {
	case a := <-all:
		return a
	case <-time.After(time.Minute):
		require.FailNow(t, "the follower has got nothing for a minute")
		return arrival{}
	}
}

func (all arrivals) expect(t *testing.T, entries ...string) {
	t.Helper()
	for _, want := range entries {
		a := all.next(t)
		require.NoError(t, a.err)
		require.Equal(t, want, a.data)
	}
}

// keysIn returns the settings of a key store with a fixed master key.
func keysIn(store blobstore.Raw) node.EncryptionConfig {
	return node.EncryptionConfig{Store: blobstore.New(store, blobstore.Options{}), MasterKey: []byte(strings.Repeat("k", 32))}
}

const readerRootToken = "wpd_the-root-token-of-a-read-only-instance-in-tests"

func rootTokenFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "root.token")
	require.NoError(t, os.WriteFile(file, []byte(readerRootToken), 0o600))
	return file
}
