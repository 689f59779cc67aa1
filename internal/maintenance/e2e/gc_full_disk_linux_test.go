package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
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

const diskBytes = 64 << 20

func smallDisk(t *testing.T) string { return diskOf(t, diskBytes) }

// diskOf returns a file system of a size. To mount it, the test runs again in namespaces
// of its own; the result is "" in the outer run.
func diskOf(t *testing.T, bytes int) string {
	const inside = "WPD_TEST_SMALL_DISK"
	if os.Getenv(inside) == "" {
		t.Parallel()
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m")
		cmd.Env = append(os.Environ(), inside+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
		out, err := cmd.CombinedOutput()
		if exit, ran := errors.AsType[*exec.ExitError](err); err != nil && (!ran || exit.ExitCode() == noMount) {
			t.Skipf("this user cannot mount a file system: %v %s", err, out)
		}
		require.NoError(t, err, "%s", out)
		return ""
	}
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprint("size=", bytes)); err != nil {
		t.Log(err)
		os.Exit(noMount)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	return dir
}

// noMount is the exit code of an inner run that may not mount.
const noMount = 77

func openOnDisk(t *testing.T, dir string, interval time.Duration, changes ...func(*node.Config)) *node.Node {
	c := node.Config{
		Bucket: "file://" + dir, DataDir: t.TempDir(), NoSync: true, MinFree: -1, JournalCopies: 1, JournalBytes: 128 << 20,
		GC: node.GCConfig{Interval: interval},
	}
	for _, change := range changes {
		change(&c)
	}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

func writer(t *testing.T, n *node.Node, name string, d wpd.Durability) *wpd.Writer {
	log, err := n.Client().Create(t.Context(), name, wpd.LogConfig{Durability: d})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	return w
}

// awaitFull waits until readiness and the status agree, and keep to it: while the disk fills, the
// creates in flight take all of it for moments.
func awaitFull(t *testing.T, n *node.Node, full bool) {
	t.Helper()
	agreed := 0
	require.Eventually(t, func() bool {
		ready := n.Ready(t.Context())
		said := ready != nil && strings.Contains(ready.Error(), "the bucket's disk is full")
		s, err := n.Client().GCStatus(t.Context())
		if agreed++; err != nil || s.Nodes[0].BucketFull != full || said != full || !full && ready != nil {
			agreed = 0
		}
		return agreed == 20
	}, 2*time.Minute, 10*time.Millisecond)
}

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// overfill appends more than the disk holds to a log named big, and a little to one named kept.
// check waits until all of kept is in the bucket, and reads it back.
func overfill(t *testing.T, n *node.Node, d wpd.Durability) (check func()) {
	big, kept, data := writer(t, n, "big", d), writer(t, n, "kept", d), random(256<<10)
	const entries = diskBytes / (256 << 10)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range entries {
			big.AppendAsync(t.Context(), wpd.Entry{Data: data})
			kept.AppendAsync(t.Context(), wpd.Entry{Data: data[:1000]})
		}
	})
	awaitFull(t, n, true)
	return func() {
		wg.Wait()
		if err := big.Close(); err != nil {
			require.ErrorIs(t, err, wpd.ErrDeleted)
		}
		require.NoError(t, kept.Flush(t.Context()))
		log, err := n.Client().Log(t.Context(), "kept")
		require.NoError(t, err)
		require.NoError(t, log.WaitUploaded(t.Context(), entries))
		read := 0
		for e, err := range log.Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
			require.Equal(t, data[:1000], e.Data)
			read++
		}
		require.Equal(t, entries, read)
	}
}

func deleteAndCollect(t *testing.T, n *node.Node, freed uint64) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	require.NoError(t, n.Client().Delete(ctx, "big"))
	r, err := n.Client().Service().RunGC(ctx, logservice.EmptyingCycle)
	require.NoError(t, err)
	require.Greater(t, r.DeletedBytes, freed)
	awaitFull(t, n, false)
}

func TestDiskThatAppendsHaveFilled(t *testing.T) {
	if dir := smallDisk(t); dir != "" {
		n := openOnDisk(t, dir, -1)
		check := overfill(t, n, wpd.DurabilityBucket)
		deleteAndCollect(t, n, diskBytes/2)
		check()
	}
}

// The fragments that wait are larger than the disk, and each is as large as a quarter of it.
func TestWaitingFragmentsOfADeletedLog(t *testing.T) {
	const disk = 32 << 20
	dir := diskOf(t, disk)
	if dir == "" {
		return
	}
	n := openOnDisk(t, dir, -1, func(c *node.Config) { c.Log.FlushInterval = time.Second })
	data := random(500_000)
	log, err := n.Client().Create(t.Context(), "big", wpd.LogConfig{})
	require.NoError(t, err)
	var appends sync.WaitGroup
	for range 5 {
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		appends.Go(func() {
			for range 20 {
				w.AppendAsync(t.Context(), wpd.Entry{Data: data})
			}
		})
	}
	appends.Wait()
	awaitFull(t, n, true)
	deleteAndCollect(t, n, disk)
	_, err = writer(t, n, "next", wpd.DurabilityBucket).Append(t.Context(), data)
	require.NoError(t, err)

	// The last fragments may have come too late for that cycle. They are all stored before this append.
	_, err = n.Client().RunGC(t.Context())
	require.NoError(t, err)
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, free, uint64(disk/2))
}

func TestDiskThatAJournalHasFilled(t *testing.T) {
	testenv.FullOnly(t, "it waits for the upload to time out")
	if dir := smallDisk(t); dir != "" {
		n := openOnDisk(t, dir, -1)
		check := overfill(t, n, wpd.DurabilityJournal)
		deleteAndCollect(t, n, diskBytes/2)
		check()
	}
}

// With nothing to free, a cycle ends and says why. After a deletion, the background makes room.
func TestDiskFullOfLiveEntries(t *testing.T) {
	testenv.FullOnly(t, "it waits for cycles to give up, and for the background")
	if dir := smallDisk(t); dir != "" {
		n := openOnDisk(t, dir, time.Hour)
		check := overfill(t, n, wpd.DurabilityBucket)
		for range 2 {
			_, err := n.Client().RunGC(t.Context())
			require.ErrorContains(t, err, "delete or trim logs")
		}
		awaitFull(t, n, true)
		require.NoError(t, n.Client().Delete(t.Context(), "big"))
		awaitFull(t, n, false) // first, because it can take longer than a Writer's Close waits
		check()
		awaitFull(t, n, false)
	}
}

func TestDiskThatAnotherProgramHasFilled(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openOnDisk(t, filepath.Join(dir, "bucket"), -1)
	big := writer(t, n, "big", wpd.DurabilityBucket)
	for range 16 {
		_, err := big.Append(t.Context(), random(512<<10))
		require.NoError(t, err)
	}
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, diskBytes), 0o600), syscall.ENOSPC)
	awaitFull(t, n, true)
	deleteAndCollect(t, n, 8<<20)
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, free, uint64(7<<20))
}
