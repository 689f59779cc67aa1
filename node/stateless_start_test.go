package node_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Each create of a start in turn is held up until a rival has started. The first instance must then either open, or
// fail with ErrSuperseded, because a supervisor restarts it after any other error.
func TestStatelessSupersededWhileOpening(t *testing.T) {
	superseded := 0
	for held, reached := int64(1), true; reached; held++ {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			old := b.start()
			old.put(t, "a", "1")
			old.kill()

			first := b.connect()
			var creates atomic.Int64
			waiting, released := make(chan struct{}), make(chan struct{})
			first.faults.Hook(func(_ context.Context, op blobtest.Op) error {
				if op.Kind == blobtest.Create && creates.Add(1) == held {
					close(waiting)
					<-released
				}
				return nil
			})
			opened := make(chan error, 1)
			go func() { opened <- b.open(first) }()
			select {
			case <-waiting:
				time.Sleep(time.Second) // the rest of the start gets as far as it can
				defer b.start().kill()
			case err := <-opened:
				reached = false
				opened <- err
			}
			close(released)

			select {
			case err := <-opened:
				if err == nil {
					_ = first.Close() // it may be superseded meanwhile
					return
				}
				require.ErrorIs(t, err, node.ErrSuperseded, "create %d", held)
				superseded++
			case <-time.After(time.Minute):
				t.Fatalf("Open hangs after create %d was held up", held)
			}
		})
	}
	require.Positive(t, superseded)
}

// The old instance learns of its successor through the call itself, whose error need not name it.
func TestStatelessErrExplainsFailedCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		log := old.put(t, "a", "1")
		defer old.kill()
		hidden := old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true})
		defer b.start().kill()
		require.NoError(t, old.Err())
		hidden.Remove()
		_, err := log.Writer(t.Context(), wpd.Exclusive())
		require.Error(t, err)
		require.ErrorIs(t, old.Err(), node.ErrSuperseded, "the call has failed with: %v", err)
	})
}

// A replacement may start without its keys if the key store is down or the operator allows it, and must say that it has done so.
func TestStatelessStartWithoutKeysWarns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		keyStore := blobtest.NewFaults(blobtest.NewMem())
		withKeys := keysIn(keyStore)
		withKeys.NewLogs = true
		b.config.Encryption = withKeys
		first := b.start()
		first.put(t, "secret", "1")
		require.NoError(t, first.Close())

		b.config.Log = b.config.Log.WithDefaults() // as wpd serve does
		keyStore.Add(blobtest.Fault{Before: blobtest.ErrFault})
		for want, settings := range map[string]node.EncryptionConfig{"this node has no key store": {AllowMissingKeys: true}, "encrypted logs are locked": withKeys} {
			var log strings.Builder
			b.config.Encryption = settings
			b.config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			in := b.start()
			status, err := in.Status(t.Context())
			require.NoError(t, errors.Join(err, in.Close()))
			require.EqualValues(t, 1, status.GetKeys().GetUnavailable(), want)
			require.Contains(t, log.String(), want)
		}
	})
}

func TestStatelessStartWithoutKeysLeavesTheRunningInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		keyStore := blobtest.NewMem()
		b.config.Encryption = keysIn(keyStore)
		running := b.start()
		defer running.kill()
		encrypt := func(name string) {
			_, err := running.Client().Create(t.Context(), name, wpd.LogConfig{Encrypt: true})
			require.NoError(t, err)
		}
		running.put(t, "plain", "1")
		encrypt("first")
		olderCopy := keyStore.Clone()
		encrypt("second")
		requireRefused := func(settings node.EncryptionConfig, want error) {
			t.Helper()
			b.config.Encryption = settings
			err := b.open(b.connect())
			require.ErrorAs(t, err, new(*node.KeyError))
			require.ErrorIs(t, err, want)
			running.put(t, "second", "entry")
			running.get(t, "second") // a linearizable read notices a successor
		}

		requireRefused(node.EncryptionConfig{}, keys.ErrNoStore)
		requireRefused(keysIn(olderCopy), keys.ErrMissing)

		newerDataKeys := keys.InUsePrefix + keys.NewID().String()
		b.mem.Put(newerDataKeys, nil)
		requireRefused(keysIn(keyStore), keys.ErrMissing)
		b.mem.Lose(newerDataKeys)

		b.mem.Lose(keys.StoreObject) // as after a recovery from a backup
		requireRefused(node.EncryptionConfig{}, keys.ErrNoStore)
		requireRefused(keysIn(blobtest.NewMem()), keystore.ErrOtherStore)

		// The keys are lost for good.
		b.config.Encryption = keysIn(olderCopy)
		b.config.Encryption.AllowMissingKeys = true
		in := b.start()
		require.NoError(t, in.Client().Delete(t.Context(), "second"))
		require.NoError(t, in.Close())
		b.config.Encryption.AllowMissingKeys = false
		in = b.start()
		require.Equal(t, []string{"1"}, in.get(t, "plain"))
		require.NoError(t, in.Close())
	})
}

// The key store stops answering after the first step of the start.
func TestStatelessStartsLockedIfKeysCannotBeListed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		keyStore := blobtest.NewFaults(blobtest.NewMem())
		b.config.Encryption = keysIn(keyStore)
		b.config.Encryption.NewLogs = true
		in := b.start()
		in.put(t, "secret", "1")
		require.NoError(t, in.Close())

		down := keyStore.Add(blobtest.Fault{Kind: blobtest.List, Prefix: "keys/", Hang: true})
		in = b.start()
		require.NotZero(t, down.Hits())
		down.Remove()
		time.Sleep(time.Minute)
		require.Equal(t, []string{"1"}, in.get(t, "secret"))
		require.NoError(t, in.Close())
	})
}

func TestStatelessStartExplainsBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		require.NoError(t, b.start().Close())
		whole := b.mem

		b.mem = whole.Clone()
		b.mem.Lose(fragment.ClusterKey)
		code, try := exit.Classify(b.open(b.connect()))
		require.Equal(t, exit.DataLoss, code)
		require.Contains(t, try, "wpd cluster recover")

		b.mem = whole.Clone()
		b.mem.Put(fragment.IncarnationKey(2), []byte(`{"version":1,"incarnation":2,"conversion":true}`))
		require.ErrorContains(t, b.open(b.connect()), "was cut off, run it again")
	})
}

func TestStatelessStopInAnOutageNamesNoDataDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		in := newStatelessBucket(t).start()
		in.put(t, "a", "1")
		in.dead.Store(true)
		err := in.Close()
		require.ErrorContains(t, err, "save the metadata in the bucket")
		require.NotContains(t, err.Error(), "data director")
	})
}
