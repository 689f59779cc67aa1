package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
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
	testenv.FullOnly(t, "it waits for the background")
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
	_, err = n.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
	require.ErrorContains(t, err, "nearly full", "the other program still has too much")
	after, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, after, free+4<<20)
}

func TestSmallItemOutlastsAnotherProgramsFiles(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, time.Hour)
	_, err := writer(t, n, "small", wpd.DurabilityBucket).Append(t.Context(), random(8000))
	require.NoError(t, err)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 8<<20)
	require.NoError(t, n.Client().Delete(t.Context(), "small"))
	require.NoError(t, n.Client().Delete(t.Context(), "big"))

	leaveFree(t, dir, sharedMinFree+4<<20)
	require.Eventually(t, func() bool {
		free, err := localdisk.Free(dir)
		return err == nil && free > sharedMinFree+8<<20
	}, 50*time.Second, 10*time.Millisecond)
	require.EqualValues(t, 1, trashItems(t, n))
}

// A container's own files are on an overlay, and its volumes on the disk below that.
func TestAppendsResumeOnADiskWithTwoDeviceNumbers(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	for _, name := range []string{"lower", "upper", "work", "data"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	data := filepath.Join(dir, "data")
	if err := syscall.Mount("none", data, "overlay", 0, fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", dir)); err != nil {
		t.Log(err)
		os.Exit(noMount)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(data, 0)) })
	var disk, overlay syscall.Stat_t
	require.NoError(t, syscall.Stat(dir, &disk))
	require.NoError(t, syscall.Stat(data, &overlay))
	require.NotEqual(t, disk.Dev, overlay.Dev)

	n := openShared(t, dir, time.Hour)
	w := writer(t, n, "kept", wpd.DurabilityBucket)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 12<<20)
	leaveFree(t, dir, sharedMinFree-1<<20)
	awaitFull(t, n, true)
	require.NoError(t, n.Client().Delete(t.Context(), "big"))
	appendBytes(t, w, 1<<20)
	require.Zero(t, trashItems(t, n))
}

// awaitUnready waits until readiness fails with a text, and returns the whole error.
func awaitUnready(t *testing.T, n *node.Node, text string) (said string) {
	t.Helper()
	require.Eventually(t, func() bool {
		said = fmt.Sprint(n.Ready(t.Context()))
		return strings.Contains(said, text)
	}, time.Minute, 10*time.Millisecond)
	return said
}

func TestSharedDiskNamesOnlyATrashThatMatters(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openShared(t, dir, time.Second)
	_, err := writer(t, n, "small", wpd.DurabilityBucket).Append(t.Context(), random(8000))
	require.NoError(t, err)
	appendBytes(t, writer(t, n, "big", wpd.DurabilityBucket), 6<<20)
	require.NoError(t, n.Client().Delete(t.Context(), "small"))
	leaveFree(t, dir, sharedMinFree-6<<20)
	require.NotContains(t, awaitUnready(t, n, "nearly full"), "wpd gc run")

	require.NoError(t, n.Client().Delete(t.Context(), "big"))
	require.Contains(t, awaitUnready(t, n, "wpd gc run"), "the trash keeps only about 6.0 MiB")
	require.EqualValues(t, 2, trashItems(t, n))
}

func TestRefusalNamesATrashThatNeverYields(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	for bucket, interval := range map[string]time.Duration{t.TempDir(): time.Hour, filepath.Join(dir, "bucket"): manual} {
		n := openOnDisk(t, bucket, interval, func(c *node.Config) {
			c.DataDir = filepath.Join(dir, interval.String())
			c.MinFree = sharedMinFree
		})
		require.NoError(t, n.Client().SetTrashWindow(t.Context(), time.Hour))
		appendBytes(t, writer(t, n, "a", wpd.DurabilityBucket), 1<<20)
		leaveFree(t, dir, sharedMinFree-1<<20)
		require.NotContains(t, awaitUnready(t, n, "nearly full"), "wpd gc run")
		require.NoError(t, n.Client().Delete(t.Context(), "a"))
		awaitUnready(t, n, "in the trash until wpd gc run --keep-trash=false")
		require.NoError(t, n.Close())
		require.NoError(t, os.Remove(filepath.Join(dir, "other")))
	}
}
