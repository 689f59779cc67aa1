package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// The appends that wait at one node would take the reserve of another, once that has stopped.
func TestClusterNodeStartsAgainOnAFullDisk(t *testing.T) {
	const bytes = 2 * diskBytes
	dir := diskOf(t, bytes)
	if dir == "" {
		return
	}
	const port = "127.0.0.1:0"
	member := func(i int, join ...string) node.Config {
		return node.Config{
			Name: fmt.Sprint("n", i), Bucket: "file://" + dir, DataDir: t.TempDir(), NoSync: true, MinFree: -1, Listen: port,
			GC: node.GCConfig{Interval: -1}, CloseTimeout: 2 * time.Second, Cluster: node.Cluster{RaftListen: port, GossipListen: port, Join: join},
		}
	}
	config := member(1)
	config.Cluster.Bootstrap = true
	first, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	big := writer(t, first, "big", wpd.DurabilityBucket)
	data := random(256 << 10)
	_, err = big.Append(t.Context(), data)
	require.NoError(t, err)
	nodes, err := first.Nodes(t.Context())
	require.NoError(t, err)
	config = member(2, nodes[0].GetGossipAddr())
	second, err := node.Open(t.Context(), config)
	require.NoError(t, err)

	filling, stop := context.WithCancel(t.Context())
	var appends sync.WaitGroup
	appends.Go(func() {
		for filling.Err() == nil {
			big.AppendAsync(filling, wpd.Entry{Data: data})
		}
	})
	awaitFull(t, first, true)
	t.Log(second.Close()) // a stop may time out without space or a majority
	// The appends would take the rest, in time.
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, ".wpd-rest"), make([]byte, bytes), 0o600), syscall.ENOSPC)
	second, err = node.Open(t.Context(), config)
	require.NoError(t, err)

	stop()
	appends.Wait()
	deleteAndCollect(t, first, bytes/8)
	t.Log(second.Close(), first.Close())
}

// Until a recovery runs, the stopped nodes may need their reserves to start again.
func TestOnlyARecoveryThatRunsRemovesReserves(t *testing.T) {
	dir := t.TempDir()
	n := openOnDisk(t, dir, -1)
	require.NoError(t, n.Close())
	kept := filepath.Join(dir, ".wpd-reserve-1")
	require.NoError(t, os.WriteFile(kept, random(1), 0o600))

	r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{Bucket: "file://" + dir, DataDir: t.TempDir()})
	require.NoError(t, err)
	defer r.Close()
	_, err = r.Look(t.Context())
	require.NoError(t, err)
	require.FileExists(t, kept)
	_, err = r.Run(t.Context())
	require.NoError(t, err)
	require.NoFileExists(t, kept)
}
