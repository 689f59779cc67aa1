package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestKeyStoreOutage: three nodes found a key store together. While it is down, logs are taken over
// without reading a key. A node that also loses the leader lets go of its keys, and gets them back.
func TestKeyStoreOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, faults := t.Context(), blobtest.NewFaults(blobtest.NewMem())
		var metrics [3]*prometheus.Registry
		c := testcluster.New(t, 3, testcluster.WithConfig(func(i int, conf *node.Config) {
			metrics[i] = prometheus.NewRegistry()
			conf.Registerer = metrics[i]
			conf.Encryption = node.EncryptionConfig{Store: blobstore.New(faults, blobstore.Options{}), MasterKey: make([]byte, 32), NewLogs: true}
		}))
		held := func(i int) int { return keyGauge(t, metrics[i], "wpd_keys_cached") }
		var writers []*wpd.Writer
		for i := range 9 {
			l, err := c.Client().Create(ctx, fmt.Sprint("log-", i), wpd.LogConfig{})
			require.NoError(t, err)
			w, err := l.Writer(ctx)
			require.NoError(t, err)
			defer w.Close()
			writers = append(writers, w)
		}
		appendToAll := func(want wpd.LSN) {
			for _, w := range writers {
				lsn, err := w.Append(ctx, []byte("entry"))
				require.NoError(t, err)
				require.Equal(t, want, lsn)
			}
		}
		appendToAll(1)
		c.Await("all keys at all nodes", func() bool { return held(0)+held(1)+held(2) == 3*len(writers) })

		reads := faults.Count(blobtest.Read)
		down := faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		time.Sleep(keystore.DropWithin)
		killed := c.Writer("log-0")
		c.Kill(killed)
		appendToAll(2)
		require.Equal(t, reads, faults.Count(blobtest.Read))
		bounded, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		_, err := c.Node(c.Up()[0]).Client().Create(bounded, "new", wpd.LogConfig{})
		require.ErrorContains(t, err, "the key store is unreachable")

		second := c.Up()[0]
		c.Kill(second)
		last := c.Up()[0]
		require.Equal(t, len(writers), held(last))
		time.Sleep(keystore.DropWithin)
		require.Zero(t, held(last))

		down.Remove()
		c.Start(killed, second)
		appendToAll(3)
		c.Await("the keys", func() bool { return held(last) == len(writers) })
	})
}

func TestNodeDeletesAnErasedKeyThatComesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		keyStore := blobtest.NewMem()
		b.config.Encryption = keysIn(keyStore)
		b.config.Encryption.NewLogs = true
		in := b.start()
		in.put(t, "secret", "1")
		name := keyStore.Keys("keys/")[0]
		key, _ := keyStore.Object(name)
		require.NoError(t, in.Client().Erase(t.Context(), "secret"))

		keyStore.Put(name, key)
		time.Sleep(11 * time.Minute)
		require.Empty(t, keyStore.Keys("keys/"))
		require.NoError(t, in.Close())

		keyStore.Put(name, key)
		in = b.start()
		time.Sleep(time.Second)
		require.Empty(t, keyStore.Keys("keys/"), "a short-lived instance does it too")
		require.NoError(t, in.Close())
	})
}

func keyGauge(t *testing.T, metrics *prometheus.Registry, name string) int {
	families, err := metrics.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == name {
			return int(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	return -1
}

// sealable is a key service that can refuse all calls.
type sealable struct{ sealed atomic.Bool }

var sealableService sealable

func init() {
	keystore.Register("sealable", func(context.Context, *url.URL) (keystore.Service, error) { return &sealableService, nil })
}

func (s *sealable) Encrypt(ctx context.Context, plain []byte) ([]byte, string, error) {
	ciphertext, err := s.Decrypt(ctx, plain)
	return ciphertext, "", err
}

func (s *sealable) Decrypt(_ context.Context, ciphertext []byte) ([]byte, error) {
	if s.sealed.Load() {
		return nil, errors.New("the service is sealed")
	}
	return slices.Clone(ciphertext), nil
}

func (s *sealable) Close() error { return nil }

func tryAppendTo(ctx context.Context, c *wpd.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	l, err := c.Log(ctx, name)
	if err != nil {
		return err
	}
	w, err := l.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, []byte("entry"))
	return errors.Join(err, w.Close())
}

// TestLockedNode: a node that starts without its keys serves plain logs, says so, and unlocks by itself.
func TestLockedNode(t *testing.T) {
	for _, cause := range []string{"the service is sealed", "the key store is unreachable", "no key store is configured"} {
		bubble.Test(t, func(t *testing.T) {
			ctx, faults, flags := t.Context(), blobtest.NewFaults(blobtest.NewMem()), true
			var metrics *prometheus.Registry
			c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, conf *node.Config) {
				metrics = prometheus.NewRegistry()
				if conf.Registerer = metrics; flags {
					conf.Encryption = node.EncryptionConfig{Store: blobstore.New(faults, blobstore.Options{}), MasterKeyURL: "sealable://key"}
				}
			}))
			for name, encrypt := range map[string]bool{"plain": false, "secret": true} {
				_, err := c.Client().Create(ctx, name, wpd.LogConfig{Encrypt: encrypt})
				require.NoError(t, err)
			}
			require.Zero(t, keyGauge(t, metrics, "wpd_keys_locked"))
			c.Stop(0)
			switch cause {
			case "the service is sealed":
				sealableService.sealed.Store(true)
			case "the key store is unreachable":
				faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
			default:
				flags = false
			}
			c.Start(0)
			c.AwaitReady()
			require.NoError(t, tryAppendTo(ctx, c.Client(), "plain"))
			_, err := c.Node(0).Client().Create(ctx, "new", wpd.LogConfig{Encrypt: true})
			require.ErrorContains(t, err, cause)
			status, err := c.Node(0).Node().Status(ctx)
			require.NoError(t, err)
			require.Contains(t, status.GetKeys().GetLocked(), cause)
			require.Equal(t, 1, keyGauge(t, metrics, "wpd_keys_locked"))
			require.Equal(t, 1, keyGauge(t, metrics, "wpd_keys_unavailable"))
			if !flags {
				return
			}
			sealableService.sealed.Store(false)
			faults.Clear()
			c.Await("the node to unlock", func() bool { return keyGauge(t, metrics, "wpd_keys_locked") == 0 })
			require.NoError(t, tryAppendTo(ctx, c.Client(), "secret"))
		})
	}
}

// TestNoAcknowledgementUnderAnErasedKey: the key is erased behind the back of a cluster that still has its log.
func TestNoAcknowledgementUnderAnErasedKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, place, secret := t.Context(), blobstore.New(blobtest.NewMem(), blobstore.Options{}), make([]byte, 32)
		c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, conf *node.Config) {
			conf.Encryption = node.EncryptionConfig{Store: place, MasterKey: secret}
		}))
		l, err := c.Client().Create(ctx, "orders", wpd.LogConfig{Encrypt: true})
		require.NoError(t, err)
		require.NoError(t, tryAppendTo(ctx, c.Client(), "orders"))
		info, err := l.Info(ctx)
		require.NoError(t, err)
		master, err := keystore.LocalMaster(secret)
		require.NoError(t, err)
		store, err := keystore.Open(ctx, place, master)
		require.NoError(t, err)
		require.NoError(t, store.Destroy(ctx, keys.ID(info.Keys[0])))

		time.Sleep(keystore.DropWithin)
		require.ErrorIs(t, tryAppendTo(ctx, c.Client(), "orders"), wpd.ErrErased)
		require.NoError(t, c.Client().Erase(ctx, "orders"))
	})
}
