package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestKeyStoreOutage: three nodes found a key store together. While it is down, logs are taken over
// without a request to it. A node that also loses the leader lets go of its keys, and gets them back.
func TestKeyStoreOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, faults := t.Context(), blobtest.NewFaults(blobtest.NewMem())
		var metrics [3]*prometheus.Registry
		c := testcluster.New(t, 3, testcluster.WithConfig(func(i int, conf *node.Config) {
			metrics[i] = prometheus.NewRegistry()
			conf.Registerer = metrics[i]
			conf.Encryption = node.EncryptionConfig{Store: blobstore.New(faults, blobstore.Options{}), MasterKey: make([]byte, 32), NewLogs: true}
		}))
		held := func(i int) int {
			families, err := metrics[i].Gather()
			require.NoError(t, err)
			for _, f := range families {
				if f.GetName() == "wpd_keys_cached" {
					return int(f.GetMetric()[0].GetGauge().GetValue())
				}
			}
			return -1
		}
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

		down := faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		time.Sleep(keystore.DropWithin)
		killed := c.Writer("log-0")
		c.Kill(killed)
		appendToAll(2)
		require.Zero(t, down.Hits())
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
