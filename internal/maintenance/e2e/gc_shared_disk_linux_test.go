package e2e

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/dev/testlevel"
	"github.com/wpd-io/wpd/node"
)

const sharedMinFree = 24 << 20

// openShared opens a node whose bucket and data directory are on one disk.
func openShared(t *testing.T, dir string, interval time.Duration) *node.Node {
	n := openOnDisk(t, filepath.Join(dir, "bucket"), interval, func(c *node.Config) {
		c.DataDir = filepath.Join(dir, "data")
		c.MinFree = sharedMinFree
	})
	require.NoError(t, n.Client().SetTrashWindow(t.Context(), 24*time.Hour))
	return n
}

func appendBytes(t *testing.T, w *wpd.Writer, bytes int) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const size = 256 << 10
	for range bytes / size {
		_, err := w.Append(ctx, random(size))
		require.NoError(t, err)
	}
}

// leaveFree lets another program take the rest of the disk.
func leaveFree(t *testing.T, dir string, bytes uint64) {
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, free-bytes), 0o600))
}

func trashItems(t *testing.T, n *node.Node) uint64 {
	s, err := n.Client().GCStatus(t.Context())
	require.NoError(t, err)
	return s.TrashItems
}

func TestTrashYieldsBeforeMinFreeIsReached(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, time.Hour)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 8<<20)
	require.NoError(t, n.Client().Delete(t.Context(), "big"))
	require.EqualValues(t, 1, trashItems(t, n))

	leaveFree(t, dir, sharedMinFree+4<<20)
	require.Eventually(t, func() bool {
		free, err := localdisk.Free(dir)
		return err == nil && free > sharedMinFree+8<<20
	}, 50*time.Second, 10*time.Millisecond)
	require.Zero(t, trashItems(t, n))
}

func TestDiskBelowMinFreeIsFull(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, manual)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 12<<20)
	leaveFree(t, dir, sharedMinFree-1<<20)
	awaitFull(t, n, true)
	deleteAndCollect(t, n, 12<<20)
}

// A writer can fill the disk between two of the node's checks. The node would stop at its next write of the Raft log.
func TestFastAppendsLeaveSpaceForTheDataDirectory(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, manual)
	check := overfill(t, n, wpd.DurabilityBucket)
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, free, uint64(sharedMinFree/4))
	deleteAndCollect(t, n, 12<<20)
	check()
}

func TestNewRetentionLimitOnASharedDisk(t *testing.T) {
	testlevel.FullOnly(t, "it waits for the background")
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, time.Hour)
	w := writer(t, n, "a", wpd.DurabilityBucket)
	appendBytes(t, w, 4<<20)
	log, err := n.Client().Log(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, log.Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionBytes = 2 << 20 }))
	require.EqualValues(t, 1, trashItems(t, n))
	appendBytes(t, w, 2*diskBytes)
	require.Zero(t, trashItems(t, n))
}

// A node stops if it cannot write its Raft log, and then nothing can be deleted.
func TestReserveLeavesSpaceForTheDataDirectory(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, manual)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 12<<20)
	require.NoError(t, n.Close())
	leaveFree(t, dir, sharedMinFree/2)

	n = openShared(t, dir, manual)
	awaitFull(t, n, true)
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, free, uint64(sharedMinFree/8))

	require.NoError(t, n.Client().Delete(t.Context(), "big"))
	_, err = n.Client().RunGC(t.Context())
	require.ErrorContains(t, err, "nearly full", "the other program still has too much")
	after, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, after, free+4<<20)
}
