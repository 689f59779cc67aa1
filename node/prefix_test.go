package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// prefixLSNs reads the prefix "p/" until it has caught up, and returns the LSNs by log and the position.
func prefixLSNs(t *testing.T, c *wpd.Client, from string) (lsns map[string][]wpd.LSN, position string) {
	t.Helper()
	r, err := c.ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{From: from})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	lsns = make(map[string][]wpd.LSN)
	for {
		page, err := r.Next(t.Context())
		if err == io.EOF {
			return lsns, r.Position()
		}
		require.NoError(t, err)
		for _, e := range page.Entries {
			lsns[e.Log] = append(lsns[e.Log], e.LSN)
		}
	}
}

func updateLSNs(updates []update) (lsns []wpd.LSN) {
	for _, u := range updates {
		lsns = append(lsns, u.LSN)
	}
	return lsns
}

// The reader is away while entries are appended and cleaned, and compaction drops their rows.
func TestPrefixReadFindsEntriesThatOnlyABaseHas(t *testing.T) {
	inCleaning(t, trashCycle, func(c *cleaning) {
		t := c.T
		idle, busy := c.create("p/idle", api.LogConfig{Compaction: alwaysDue}), c.create("p/busy", api.LogConfig{Compaction: alwaysDue})
		idle.fill(2)
		busy.fill(2)
		_, position := prefixLSNs(t, c.node.Client(), "")
		idle.fill(3)
		busy.fill(3)
		c.gc()
		c.collectInBackground()
		require.Empty(t, c.objectsWith("replaced"))
		cleaned := updateLSNs(survivors(busy.all))
		busy.put("new", "not cleaned")

		want := map[string][]wpd.LSN{"p/idle": cleaned, "p/busy": append(cleaned, 11)}
		got, _ := prefixLSNs(t, c.node.Client(), "")
		require.Equal(t, want, got)
		got, position = prefixLSNs(t, c.node.Client(), position)
		require.Equal(t, want, got)

		c.create("other", api.LogConfig{}).fill(1)
		c.collectInBackground()
		got, _ = prefixLSNs(t, c.node.Client(), position)
		require.NotContains(t, got, "p/idle", "a base that the reader has does not come again")
	})
}

func TestPrefixReadWarnsOfMissedDeletions(t *testing.T) {
	inCleaning(t, trashCycle, func(c *cleaning) {
		t := c.T
		missed := func(from string) (logs []string) {
			r, err := c.node.Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{From: from, AllowIncomplete: true})
			require.NoError(t, err)
			defer r.Close()
			for page := (wpd.PrefixPage{}); !page.CaughtUp; {
				page, err = r.Next(t.Context())
				require.NoError(t, err)
				logs = append(logs, page.MissedDeletions...)
			}
			return logs
		}
		l := c.create("p/table", api.LogConfig{Compaction: api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin, TombstoneAge: time.Second}})
		l.put("a", "1", "b", "1")
		_, position := prefixLSNs(t, c.node.Client(), "")
		l.put("a", "")
		c.gc()
		require.Empty(t, missed(position), "the tombstone is still there")
		time.Sleep(time.Minute)
		l.put("b", "2")
		c.gc()
		require.Equal(t, []string{"p/table"}, missed(position))
		require.Empty(t, missed(""))

		_, rebuilt := prefixLSNs(t, c.node.Client(), "")
		for i := range 3 {
			l.put("b", fmt.Sprint(i))
			c.gc()
			require.Empty(t, missed(rebuilt), "the tombstone had expired before this reader began")
		}

		l.padding = 100_000
		l.fill(5)
		l.put("b", "")
		c.gc()
		time.Sleep(time.Minute)
		l.put("c", "1")
		c.gc()
		r, err := c.node.Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{})
		require.NoError(t, err)
		defer r.Close()
		page, err := r.Next(t.Context())
		require.NoError(t, err)
		require.Less(t, page.Entries[len(page.Entries)-1].LSN, l.info().Cleaning.DroppedTombstone)
		require.Empty(t, missed(page.Position), "a rebuild that goes on in a new call needs no such tombstone either")
	})
}

// The reader is away from before the first cleaning of a tombstone until that has expired.
func TestPrefixReaderThatHasPassedATombstoneGoesOn(t *testing.T) {
	for name, from := range map[string]string{"read": "earliest", "tail": "tail"} {
		t.Run(name, func(t *testing.T) {
			inCleaning(t, trashCycle, func(c *cleaning) {
				t := c.T
				config := api.LogConfig{Compaction: api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin, TombstoneAge: time.Second}}
				l, other := c.create("p/table", config), c.create("p/other", config)
				expire := func() {
					c.gc()
					time.Sleep(time.Minute)
					l.put("c", "1")
					c.gc()
					c.collectInBackground()
				}
				l.put("a", "1", "b", "1", "a", "", "c", "1")
				_, position := prefixLSNs(t, c.node.Client(), from)
				other.put("a", "1")
				_, position = prefixLSNs(t, c.node.Client(), position) // this stream does not meet the table
				expire()
				require.EqualValues(t, 3, l.info().Cleaning.DroppedTombstone)
				got, later := prefixLSNs(t, c.node.Client(), position)
				require.Contains(t, got["p/table"], wpd.LSN(5))

				l.put("b", "", "c", "1")
				expire()
				require.EqualValues(t, 6, l.info().Cleaning.DroppedTombstone)
				for _, position := range []string{position, later} {
					r, err := c.node.Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{From: position})
					require.NoError(t, err)
					for err == nil {
						_, err = r.Next(t.Context())
					}
					require.ErrorContains(t, err, "missed deletions in log p/table: tombstones up to LSN 6")
					require.NoError(t, r.Close())
				}
			})
		})
	}
}

func TestPrefixReadThroughTrimsForksAndTheTrash(t *testing.T) {
	inCleaning(t, trashCycle, func(c *cleaning) {
		t := c.T
		outside, trimmed, deleted := c.create("outside", api.LogConfig{}), c.create("p/trimmed", api.LogConfig{}), c.create("p/deleted", api.LogConfig{})
		outside.fill(1)
		deleted.fill(1)
		_, position := prefixLSNs(t, c.node.Client(), "")

		trimmed.fill(2)
		require.NoError(t, trimmed.log().Trim(t.Context(), 4))
		outside.fork("p/fork")
		require.NoError(t, c.node.Client().Delete(t.Context(), "p/deleted"))
		deleted.undo("p/restored", deleted.all).put("k", "its own")
		c.create("p/deleted", api.LogConfig{}).put("k", "in a new log")

		want := map[string][]wpd.LSN{"p/trimmed": {4}, "p/fork": {1, 2}, "p/restored": {1, 2, 3}, "p/deleted": {1}}
		for _, compacted := range []bool{false, true} {
			r, err := c.node.Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{From: position})
			require.NoError(t, err)
			_, err = r.Next(t.Context())
			require.NoError(t, r.Close())
			var trim *api.PrefixTrimError
			require.ErrorAs(t, err, &trim)
			require.Equal(t, api.PrefixTrim{Name: "p/trimmed", Log: trimmed.log().ID(), From: 1, To: 4}, trim.Trim)
			for _, from := range []string{"", trim.Position} {
				got, _ := prefixLSNs(t, c.node.Client(), from)
				require.Equal(t, want, got, "compacted: %v, from %q", compacted, from)
			}
			c.collectInBackground()
		}

		c.recoverFrom(c.mem)
		_, err := c.node.Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{From: position})
		require.ErrorContains(t, err, "another incarnation")
		got, _ := prefixLSNs(t, c.node.Client(), "")
		require.Equal(t, want, got, "after a recovery")
	})
}

func TestReadOnlyInstanceFollowsAPrefix(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		writer.put(t, "p/a", "1")
		r, err := reader.Client().ReadPrefix(ctx, "p/", wpd.PrefixOptions{Follow: true})
		require.NoError(t, err)
		expect := func(log, data string) {
			t.Helper()
			var page wpd.PrefixPage
			for len(page.Entries) == 0 {
				page, err = r.Next(ctx)
				require.NoError(t, err)
			}
			require.Len(t, page.Entries, 1)
			require.Equal(t, []string{log, data}, []string{page.Entries[0].Log, string(page.Entries[0].Data)})
		}
		expect("p/a", "1")
		writer.put(t, "p/b", "2")
		expect("p/b", "2")
		writer.kill()
		writer = b.writer()
		writer.put(t, "p/a", "3")
		expect("p/a", "3")

		writer.put(t, "p/b", "4")
		got, _ := prefixLSNs(t, writer.Client(), r.Position())
		require.Equal(t, map[string][]wpd.LSN{"p/b": {2}}, got, "the writer takes the position too")
		require.NoError(t, r.Close())
	})
}

func TestReadOnlyInstanceCatchesUpWithAJournaledPrefix(t *testing.T) {
	withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
		catchUp := func(at *instance, follow bool) (entries int, err error) {
			reader, err := at.Client().ReadPrefix(t.Context(), "", wpd.PrefixOptions{Follow: follow})
			if err != nil {
				return 0, err
			}
			for page := (wpd.PrefixPage{}); err == nil && !page.CaughtUp; {
				page, err = reader.Next(t.Context())
				entries += len(page.Entries)
			}
			return entries, errors.Join(err, reader.Close())
		}
		for _, at := range []*instance{r.in, r.reader.instance} {
			for _, follow := range []bool{false, true} {
				require.Equal(t, wpd.DurabilityJournal, r.put(2))
				entries, err := catchUp(at, follow)
				require.NoError(t, err)
				require.Equal(t, len(r.entries), entries)
			}
		}

		resume := r.strand()
		defer resume()
		_, err := catchUp(r.reader.instance, false)
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, "is not in the bucket yet")

		withoutJournals, err := r.bucket.openJournalReader()
		require.NoError(t, err)
		_, err = catchUp(withoutJournals.instance, false)
		require.ErrorIs(t, err, wpd.ErrReadOnly)
		entries, err := catchUp(withoutJournals.instance, true)
		require.NoError(t, err)
		require.Equal(t, len(r.entries)-2, entries)
	})
}
