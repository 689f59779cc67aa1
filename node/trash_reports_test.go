package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

func (c *cleaning) gcBesideTrash() {
	_, err := c.node.Client().RunGC(wpd.KeepTrash(c.Context()))
	require.NoError(c, err)
}

// lossReports returns the lost ranges that a verification, a backup and a recovery name. It ends the node.
func (c *cleaning) lossReports() (verified, backedUp, recovered []string) {
	text := func(name string, from, to wpd.LSN) string { return fmt.Sprintf("%s [%d, %d)", name, from, to) }
	v, err := offline.Verify(c.Context(), blobstore.New(c.mem, blobstore.Options{}), offline.VerifyOptions{})
	require.NoError(c, err)
	for _, p := range v.Problems {
		verified = append(verified, text(p.Name, p.From, p.To))
	}
	b, err := node.Backup(c.Context(), c.node, node.BackupConfig{ToStore: blobstore.New(blobtest.NewMem(), blobstore.Options{})})
	require.Equal(c, len(b.Damaged) > 0, err != nil, "%v", err)
	for _, d := range b.Damaged {
		for _, r := range d.Ranges {
			backedUp = append(backedUp, text(r.Log, r.First, r.End))
		}
	}
	for _, r := range c.recoverFrom(c.mem) {
		recovered = append(recovered, text(r.Name, r.From, r.To))
	}
	return verified, backedUp, recovered
}

// Each lost entry is named once: for the log that needs it, or else for the trash.
func TestLossInTheTrashIsNamed(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		ctx := c.Context()
		trimmed := c.create("trimmed", api.LogConfig{})
		trimmed.fill(5)
		require.NoError(c, trimmed.log().Trim(ctx, 2))
		for _, before := range []wpd.LSN{4, 6} {
			require.NoError(c, c.node.Client().Service().Trim(ctx, logservice.Trim{Log: trimmed.log().ID(), Before: before, Keep: true}))
		}
		deleted := c.create("deleted", api.LogConfig{})
		deleted.fill(1)
		c.restart()
		deleted.fill(1)
		require.NoError(c, c.node.Client().Delete(ctx, "deleted"))
		c.restart()
		c.gcBesideTrash()
		trimmed.stores(trimmed.all[5:])

		verified, backedUp, recovered := c.lossReports()
		require.Empty(c, verified)
		require.Empty(c, backedUp)
		require.Empty(c, recovered)

		c.gcBesideTrash()
		for _, key := range c.objectsWith("replaced") {
			require.True(c, c.mem.Lose(key))
		}
		verified, backedUp, recovered = c.lossReports()
		want := lsnsOf("deleted (in the trash) [1, 5)", "trimmed (in the trash) [2, 6)", "trimmed [6, 11)")
		require.ElementsMatch(c, want, lsnsOf(verified...))
		require.ElementsMatch(c, want, lsnsOf(backedUp...))
		require.ElementsMatch(c, want, lsnsOf(recovered...))
	})
}

// lsnsOf returns an element for each LSN of the ranges of lossReports, so that it does not matter where they are split.
func lsnsOf(ranges ...string) (all []string) {
	for _, r := range ranges {
		name, numbers, _ := strings.Cut(r, " [")
		var from, to int
		_, _ = fmt.Sscanf(numbers, "%d, %d)", &from, &to) // lossReports has written it
		for lsn := from; lsn < to; lsn++ {
			all = append(all, fmt.Sprint(name, " ", lsn))
		}
	}
	return all
}

func TestBaseThatOnlyTheTrashNeeds(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{Compaction: alwaysDue})
		l.fill(3)
		c.gc()
		before, err := c.node.Client().Usage(c.Context(), "")
		require.NoError(c, err)
		require.NoError(c, c.node.Client().Delete(c.Context(), "l"))
		c.gcBesideTrash()
		after, err := c.node.Client().Usage(c.Context(), "")
		require.NoError(c, err)
		require.NotZero(c, before.LiveBytes)
		require.GreaterOrEqual(c, after.TrashBytes, before.LiveBytes)
		require.Zero(c, after.LiveBytes)

		require.True(c, c.mem.Lose(c.objectsWith("<6>")[0]))
		verified, backedUp, recovered := c.lossReports()
		require.Equal(c, []string{"l (in the trash) [0, 0)"}, slices.Compact(verified))
		require.Equal(c, []string{"l (in the trash) [1, 7)"}, slices.Compact(backedUp))
		require.Equal(c, []string{"l (in the trash) [1, 7)"}, recovered)
	})
}

func TestRecoveryRestartsTheWindowOfTheTrash(t *testing.T) {
	const window = 10 * trashCycle
	for _, pausesRetention := range []bool{false, true} {
		inCleaning(t, trashCycle, func(c *cleaning) {
			ctx := c.Context()
			require.NoError(c, node.Router(c.node).SetTrashWindow(ctx, window))
			if pausesRetention {
				c.create("expiring", api.LogConfig{RetentionAge: window}).fill(1)
			}
			c.create("a", api.LogConfig{}).fill(1)
			require.NoError(c, c.node.Client().Delete(ctx, "a"))
			c.gcBesideTrash()
			backup := c.mem.Clone()
			time.Sleep(2 * window)
			require.Empty(c, c.trashed())

			c.recoverFrom(backup)
			time.Sleep(window / 2)
			c.restart()
			c.gcBesideTrash()
			require.Len(c, c.trashed(), 1)
			require.WithinDuration(c, time.Now().Add(window/2), c.trashed()[0].Expires, trashCycle)
			time.Sleep(window)
			if pausesRetention {
				c.gcBesideTrash()
				require.Len(c, c.trashed(), 1)
				_, err := c.node.Client().ResumeRetention(ctx)
				require.NoError(c, err)
				c.gcBesideTrash()
				require.Len(c, c.trashed(), 1)
				require.Equal(c, "expiring", c.trashed()[0].Name, "what expires soon after a recovery passes through the trash")
				time.Sleep(window)
			}
			c.gcBesideTrash()
			require.Empty(c, c.trashed())
		})
	}
}

func TestStatelessNodeRestoresAJournalLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, b, dir := t.Context(), newStatelessBucket(t), t.TempDir()
		b.useDir(dir)
		b.config.JournalCopies = 1
		in := b.start()
		log, err := in.Client().Create(ctx, "a", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		w := openWriter(t, log)
		put(t, w, "1")
		require.NoError(t, w.Close())
		require.NoError(t, in.Client().Delete(ctx, "a"))
		require.NoError(t, in.Close())
		b.config.JournalCopies = 0
		b.convert(dir, true)

		in = b.start()
		defer in.kill()
		restored, err := node.Router(in.Node).RestoreTrash(ctx, api.TrashRestore{Name: "a"})
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(restored.Warnings), "has durability bucket now")
		info, err := in.put(t, "a", "2").Info(ctx)
		require.NoError(t, err)
		require.NotEqual(t, wpd.DurabilityJournal, info.Config.Durability)
		require.Equal(t, []string{"1", "2"}, in.get(t, "a"))
	})
}
