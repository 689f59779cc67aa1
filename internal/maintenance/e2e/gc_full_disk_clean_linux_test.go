package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

func fillTable(t *testing.T, n *node.Node, c wpd.LogConfig) *wpd.Log {
	c.Compaction.Enabled = true
	log, err := n.Client().Create(t.Context(), "table", c)
	require.NoError(t, err)
	return log
}

// update appends so many values of a size to some keys in turn, and waits until they are acknowledged.
func update(ctx context.Context, log *wpd.Log, keys, values, size int) error {
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	for i := range values {
		w.AppendAsync(ctx, wpd.Keyed(fmt.Append(nil, i%keys), random(size)))
	}
	if err := w.Flush(ctx); err != nil {
		return err
	}
	return w.Close()
}

func requireKeys(t *testing.T, log *wpd.Log, want int) {
	keys := map[string]bool{}
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		key, _ := e.Key()
		keys[string(key)] = true
	}
	require.Len(t, keys, want)
}

// overwrite fills the disk and the node's buffer with values of 100 keys. Then it calls mend, and waits for the rest.
func overwrite(t *testing.T, dir string, interval time.Duration, c wpd.LogConfig, mend func(*node.Node)) {
	n := openOnDisk(t, dir, interval, func(c *node.Config) { c.Log.BufferBytes = 24 << 20 })
	log := fillTable(t, n, c)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	var appends sync.WaitGroup
	defer appends.Wait()
	defer cancel()
	for range 4 {
		appends.Go(func() { assert.NoError(t, update(ctx, log, 100, 2000, 10_000)) })
	}
	awaitFull(t, n, true)
	mend(n)
	appends.Wait()
	awaitFull(t, n, false)
	requireKeys(t, log, 100)
}

func cleanNow(t *testing.T) func(*node.Node) {
	return func(n *node.Node) {
		r, err := n.Client().RunGC(t.Context())
		require.NoError(t, err)
		require.NotZero(t, r.CleanedLogs)
	}
}

func TestFullDiskIsCleaned(t *testing.T) {
	if dir := smallDisk(t); dir != "" {
		overwrite(t, dir, -1, wpd.LogConfig{}, cleanNow(t))
	}
}

func TestFullDiskWithAJournalIsCleaned(t *testing.T) {
	testenv.FullOnly(t, "it waits for the upload to time out")
	if dir := smallDisk(t); dir != "" {
		overwrite(t, dir, -1, wpd.LogConfig{Durability: wpd.DurabilityJournal}, cleanNow(t))
	}
}

func TestFullDiskIsCleanedInTheBackground(t *testing.T) {
	testenv.FullOnly(t, "it waits for the background")
	if dir := smallDisk(t); dir != "" {
		overwrite(t, dir, time.Hour, wpd.LogConfig{}, func(*node.Node) {})
	}
}

// tableThatFitsOnce checks that a table of 28 MB is not copied while appends have less space than that left.
func tableThatFitsOnce(t *testing.T, n *node.Node, dir string) {
	log := fillTable(t, n, wpd.LogConfig{})
	require.NoError(t, update(t.Context(), log, 28_000, 30_000, 1000))
	before, err := localdisk.Free(dir)
	require.NoError(t, err)

	r, err := n.Client().RunGC(t.Context())
	require.ErrorContains(t, err, `log "table": its cleaned part needs`)
	require.Zero(t, r.CleanedLogs)
	after, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, after, before-1<<20, "free bytes") // they can rise: the cycle also packs small fragments
	require.NoError(t, n.Ready(t.Context()))
	require.NoError(t, update(t.Context(), log, 28_000, 5000, 1000))
	requireKeys(t, log, 28_000)
}

func TestCleanerDoesNotFillTheDisk(t *testing.T) {
	if dir := smallDisk(t); dir != "" {
		tableThatFitsOnce(t, openOnDisk(t, dir, -1), dir)
	}
}

func TestCleanerLeavesTheDataDirectoryItsSpace(t *testing.T) {
	if dir := diskOf(t, 160<<20); dir != "" {
		n := openOnDisk(t, filepath.Join(dir, "bucket"), -1, func(c *node.Config) { c.DataDir, c.MinFree = filepath.Join(dir, "data"), 80<<20 })
		tableThatFitsOnce(t, n, dir)
	}
}

// The log is too large to be copied, but what survives of it is not.
func TestTableThatShrinksIsCleanedOnAShortDisk(t *testing.T) {
	dir := smallDisk(t)
	if dir == "" {
		return
	}
	n := openOnDisk(t, dir, -1)
	log := fillTable(t, n, wpd.LogConfig{})
	require.NoError(t, update(t.Context(), log, 4000, 36_000, 1000))
	cleanNow(t)(n)
	free, err := localdisk.Free(dir)
	require.NoError(t, err)
	require.Greater(t, free, uint64(diskBytes/2))
	requireKeys(t, log, 4000)
}
