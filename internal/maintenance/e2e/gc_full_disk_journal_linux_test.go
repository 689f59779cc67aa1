package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The journal takes entries before the bucket does. When it cannot grow any more, its chain is sealed,
// and all that it has taken must still fit on the disk.
func TestDiskThatJournalsShareWithTheBucket(t *testing.T) {
	const disk = 96 << 20
	dir := diskOf(t, disk)
	if dir == "" {
		return
	}
	n := openOnDisk(t, filepath.Join(dir, "bucket"), -1, func(c *node.Config) {
		c.DataDir = filepath.Join(dir, "data")
		c.MinFree = 16 << 20
		c.Log.UploadInterval = 3 * time.Second
	})
	kept := writer(t, n, "kept", wpd.DurabilityJournal)
	_, err := kept.Append(t.Context(), []byte("first"))
	require.NoError(t, err)

	// Each dedicated log has a fragment of its own, which is not uploaded before it is full or old.
	filling, stop := context.WithCancel(t.Context())
	var appends sync.WaitGroup
	var names []string
	data := random(256 << 10)
	for i := range 8 {
		log, err := n.Client().Create(t.Context(), fmt.Sprint("big-", i), wpd.LogConfig{Durability: wpd.DurabilityJournal, Dedicated: true})
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		names = append(names, log.Name())
		appends.Go(func() {
			for filling.Err() == nil {
				if _, err := w.Append(filling, data); err != nil {
					return
				}
			}
		})
	}
	awaitFull(t, n, true)
	stop()
	appends.Wait()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, name := range names {
		require.NoError(t, n.Client().Delete(ctx, name))
	}
	_, err = n.Client().Service().RunGC(ctx, logservice.EmptyingCycle)
	require.NoError(t, err)
	awaitFull(t, n, false)
	lsn, err := kept.Append(ctx, []byte("second"))
	require.NoError(t, err)
	require.EqualValues(t, 2, lsn)
}

// The start must seal the journal chain, whose last entries found no space.
func TestStartOnADiskThatAJournalHasFilled(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	config := node.Config{
		Bucket: "file://" + dir, DataDir: t.TempDir(), NoSync: true, MinFree: -1, JournalCopies: 1, CloseTimeout: time.Second,
		GC: node.GCConfig{Interval: -1},
	}
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	big := writer(t, n, "big", wpd.DurabilityJournal)
	filling, stop := context.WithCancel(t.Context())
	var acknowledged wpd.LSN
	var appends sync.WaitGroup
	appends.Go(func() {
		for data := random(256 << 10); ; {
			lsn, err := big.Append(filling, data)
			if err != nil {
				return
			}
			acknowledged = lsn
		}
	})
	awaitFull(t, n, true)
	stop()
	appends.Wait()
	require.ErrorContains(t, n.Close(), "in journals only")

	starting, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	config.CloseTimeout = 0
	n, err = node.Open(starting, config)
	require.NoError(t, err)
	log, err := n.Client().Log(t.Context(), "big")
	require.NoError(t, err)
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	require.Greater(t, info.Tail, acknowledged)
	deleteAndCollect(t, n, diskBytes/2)
	require.NoError(t, n.Close())
}
