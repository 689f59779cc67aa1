package node_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

// statelessBucket is a bucket on the cloud profile, on which instances start one after another.
type statelessBucket struct {
	t      *testing.T
	mem    *blobtest.Mem
	starts uint64
	config node.Config
}

func newStatelessBucket(t *testing.T) *statelessBucket {
	return &statelessBucket{t: t, mem: blobtest.NewMem(), config: node.Config{Stateless: true}}
}

// secure makes the instances check tokens, and encrypt new logs.
func (b *statelessBucket) secure() {
	b.config.Auth.RootTokenFile = filepath.Join(b.t.TempDir(), "root")
	require.NoError(b.t, os.WriteFile(b.config.Auth.RootTokenFile, []byte(strings.Repeat("r", 43)), 0o600))
	keyStore := blobstore.New(blobtest.NewMem(), blobstore.Options{})
	b.config.Encryption = node.EncryptionConfig{Store: keyStore, MasterKey: make([]byte, 32), NewLogs: true}
}

// instance is one start of a stateless node, with its own connection to the bucket.
type instance struct {
	*node.Node
	faults   *blobtest.Faults
	store    *blobstore.Bucket
	requests atomic.Int64
	dead     atomic.Bool
}

var errKilled = errors.New("the process was killed")

// connect returns an instance that is not open yet.
func (b *statelessBucket) connect() *instance {
	b.starts++
	in := &instance{faults: blobtest.NewFaults(blobtest.LikeS3(b.mem, b.starts))}
	in.faults.Hook(func(context.Context, blobtest.Op) error {
		if in.dead.Load() {
			return errKilled
		}
		in.requests.Add(1)
		return nil
	})
	in.store = blobstore.New(in.faults, blobstore.Options{})
	return in
}

func (b *statelessBucket) open(in *instance) (err error) {
	c := b.config
	c.Store = in.store
	c.CloseTimeout = cmp.Or(c.CloseTimeout, 5*time.Second)
	node.ProbeStore(&c)
	in.Node, err = node.Open(b.t.Context(), c)
	return err
}

func (b *statelessBucket) start() *instance {
	b.t.Helper()
	in := b.connect()
	require.NoError(b.t, b.open(in))
	return in
}

// kill cuts an instance off from the bucket, and ends its goroutines.
func (in *instance) kill() {
	in.dead.Store(true)
	_ = in.Close() // it cannot seal
}

// put appends entries to a log, which it creates if need be.
func (in *instance) put(t *testing.T, name string, entries ...string) *wpd.Log {
	t.Helper()
	log, err := in.Client().CreateOrOpen(t.Context(), name, wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for _, e := range entries {
		_, err := w.Append(t.Context(), []byte(e))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return log
}

// putMany appends an entry to each of n logs at the same time.
func (in *instance) putMany(t *testing.T, n int) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { in.put(t, fmt.Sprint("log-", i), "entry") })
	}
	wg.Wait()
}

func (in *instance) get(t *testing.T, name string) (entries []string) {
	t.Helper()
	log, err := in.Client().Log(t.Context(), name)
	require.NoError(t, err)
	for e, err := range log.Read(t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(t, err)
		entries = append(entries, string(e.Data))
	}
	return entries
}

// keepBusy appends and changes the metadata without a pause, until the instance refuses. wait
// returns the entries of the log "busy" and the names of the logs that were acknowledged.
func (in *instance) keepBusy(t *testing.T) (wait func() (entries map[wpd.LSN]string, logs []string)) {
	log := in.put(t, "busy")
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	var mu sync.Mutex
	var wg sync.WaitGroup
	entries := make(map[wpd.LSN]string)
	var logs []string
	loop := func(step func(name string) error) {
		prefix := fmt.Sprintf("%p-%p-", in, &step)
		wg.Go(func() {
			for i := 0; step(fmt.Sprint(prefix, i)) == nil; i++ {
			}
		})
	}
	for range 8 {
		loop(func(data string) error {
			lsn, err := w.Append(t.Context(), []byte(data))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				entries[lsn] = data
			}
			return err
		})
	}
	for range 2 {
		loop(func(name string) error {
			_, err := in.Client().Create(t.Context(), name, wpd.LogConfig{})
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				logs = append(logs, name)
			}
			return err
		})
	}
	return func() (map[wpd.LSN]string, []string) {
		wg.Wait()
		return entries, logs
	}
}
