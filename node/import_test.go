package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

func within(all []update, from, to wpd.LSN) []update {
	return slices.DeleteFunc(slices.Clone(all), func(u update) bool { return u.LSN < from || u.LSN >= to })
}

func TestImportIsReadFromEveryPosition(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		s := mixedSource(100)
		l := c.imported(importSpec("log", 100), s)
		l.stores(s.all)
		info := l.info()
		require.Equal(t, []any{wpd.LSN(100), s.next, true, "a test"}, []any{info.First, info.Tail, info.Importing, info.ImportSource})

		for i, u := range s.all {
			require.Equal(t, s.all[i:], l.read(api.ReadRequest{From: api.FromLSN, Value: uint64(u.LSN)}))
			require.Equal(t, s.all[i+1:], l.read(api.ReadRequest{From: api.FromLSN, Value: uint64(u.LSN + 1)}))
			require.Equal(t, s.all[:i], l.read(api.ReadRequest{To: u.LSN}))
			require.Equal(t, s.all[:i+1], l.read(api.ReadRequest{Limit: uint64(i + 1)}))
			require.Equal(t, s.all[i:], l.read(api.ReadRequest{From: api.FromLast, Value: uint64(len(s.all) - i)}))
			last, _ := l.readOffline(offline.ReadOptions{Last: uint64(len(s.all) - i)})
			require.Equal(t, s.all[i:], last)

			at := slices.IndexFunc(s.all, func(x update) bool { return x.Time >= u.Time })
			require.Equal(t, s.all[at:], l.read(api.ReadRequest{From: api.FromTime, Time: u.Time}))
			require.Equal(t, s.all[:at], l.read(api.ReadRequest{Until: u.Time}))
		}

		c.gc()
		c.restart()
		require.NotEmpty(t, c.mem.Keys("packs/"))
		l.stores(s.all)
	})
}

func TestImportIsForkedAndTrimmedInsideASparseBatch(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		s := mixedSource(1)
		l := c.imported(importSpec("log", 1), s)
		inside := s.all[6].LSN + 1
		_, err := l.log().Fork(t.Context(), "fork", wpd.ForkOptions{At: inside})
		require.NoError(t, err)
		fork := &keyedLog{cleaning: c, name: "fork", all: within(s.all, 1, inside)}
		fork.put("own", "entry")
		require.Equal(t, inside, fork.all[7].LSN)
		require.Equal(t, fork.all[5:], fork.read(api.ReadRequest{From: api.FromLast, Value: 3}))

		require.NoError(t, l.log().Trim(t.Context(), inside))
		c.gc()
		l.stores(s.all[7:])
		fork.stores(fork.all)
	})
}

func TestImportExpiresByItsOwnTimes(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		s := mixedSource(50)
		spec := importSpec("log", 50)
		spec.Hold = "import"
		spec.Config.RetentionAge = time.Since(time.UnixMicro(int64(s.all[6].Time))) + 500*time.Millisecond
		l := c.imported(spec, s)
		c.gc()
		l.has(s.all)

		require.NoError(t, l.log().Release(t.Context(), "import"))
		c.gc()
		l.has(s.all[6:])

		// Retention takes everything, and the importer goes on.
		time.Sleep(30 * time.Second)
		c.gc()
		require.Equal(t, s.next, l.info().First)
		before := len(s.all)
		c.imported(spec, s.dense(2).sparse(4).dense(1)).has(s.all[before:])
	})
}

func TestImportIsTrimmedBySize(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		s := mixedSource(1)
		spec := importSpec("log", 1)
		spec.Config.RetentionBytes = uint64(s.batches[4].Len()) + 200
		l := c.imported(spec, s)
		c.gc()
		l.has(s.all[12:])
	})
}

func TestImportIsCleanedByKey(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		s := newImportSource(7).gap(1 << 50).sparse(6).dense(4).gap(1 << 40).sparse(3).gap(5)
		spec := importSpec("log", 7)
		spec.Config.Compaction = alwaysDue
		l := c.imported(spec, s)
		c.gc()
		l.stores(survivors(s.all))
		require.Equal(t, s.all[len(s.all)-1].LSN+1, l.info().Cleaning.To)

		l = c.imported(spec, s.dense(2))
		l.promote()
		l.put("k0", "new")
		c.gc()
		l.stores(survivors(l.all))
	})
}

func TestImportNeverTakesAnotherLog(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		imports := importsOf(t, c.node.Client())
		c.create("plain", api.LogConfig{})
		_, err := imports.Create(t.Context(), importSpec("plain", 1))
		require.ErrorIs(t, err, wpd.ErrExists)
		plain, err := c.node.Client().Log(t.Context(), "plain")
		require.NoError(t, err)
		_, err = imports.Open(t.Context(), plain.ID())
		require.ErrorContains(t, err, "is not importing")
		require.ErrorIs(t, imports.Promote(t.Context(), plain.ID()), wpd.ErrInvalid)

		spec := importSpec("topic", 4, 9)
		created := imports.create(spec)
		require.False(t, created.Existed)
		again := imports.create(spec)
		require.True(t, again.Existed)
		require.Equal(t, created.Logs, again.Logs)
		spec.Source = "another"
		_, err = imports.Create(t.Context(), spec)
		require.ErrorIs(t, err, wpd.ErrExists)
		require.ErrorContains(t, err, `is an import from "a test"`)

		l := c.imported(importSpec("log", 1), newImportSource(1).dense(1))
		w := imports.open(l.log().ID())
		earlier := newImportSource(2)
		earlier.time -= 60e6
		require.ErrorContains(t, earlier.dense(1).send(t, w, 3), "times never decrease")
		require.NoError(t, c.node.Client().Delete(t.Context(), "log"))
	})
}

// The bucket alone tells an unfinished import from a promoted one, and so do metadata from before the promotion.
func TestImportIsRecovered(t *testing.T) {
	for _, base := range []string{"none", "snapshot"} {
		t.Run(base, func(t *testing.T) {
			inCleaning(t, -1, func(c *cleaning) {
				t := c.T
				s := mixedSource(30)
				imports := importsOf(t, c.node.Client())
				half := s.all[6].LSN
				for _, name := range []string{"unfinished", "promoted"} {
					topic := imports.create(importSpec(name, 5, 30))
					require.NoError(t, s.send(t, imports.open(topic.Logs[1]), half))
				}
				snapshot := saved(t, c.p)
				promoted := &keyedLog{cleaning: c, name: "promoted~1", all: within(s.all, 0, half)}
				promoted.promote()
				promoted.put("own", "entry")
				c.p.Crash()
				for _, key := range slices.Concat(c.mem.Keys("checkpoint"), c.mem.Keys("interim")) {
					c.mem.Lose(key)
				}
				if base == "none" {
					snapshot = nil
				}
				c.w = quietWorld(t, c.mem)
				report := recovered(t, c.w, snapshot)
				require.Equal(t, base, report.Base)
				require.Empty(t, report.Conflicts)
				require.Empty(t, report.Lost)
				require.Equal(t, []string{"unfinished"}, report.Importing)
				c.start()

				promoted.put("after", "recovery")
				promoted.has(promoted.all)
				empty := (&keyedLog{cleaning: c, name: "promoted~0"}).info()
				require.Equal(t, []any{wpd.LSN(5), false, false}, []any{empty.Tail, empty.Importing, empty.Exclusive})

				imports = importsOf(t, c.node.Client())
				w := imports.open(imports.create(importSpec("unfinished", 5, 30)).Logs[1])
				require.Equal(t, half, w.Next())
				require.NoError(t, s.send(t, w, s.next))
				(&keyedLog{cleaning: c, name: "unfinished~1"}).has(s.all)
				whole(t, c.w)
			})
		})
	}
}

func microsOf(t time.Time) fragment.Micros { return fragment.Micros(t.UnixMicro()) }

// A writer that no promotion has visited begins the new attachment at the first ordinary append.
func TestInterruptedPromotion(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		imports := importsOf(t, c.node.Client())
		spec := importSpec("topic", 1, 1)
		spec.Config.Dedicated = true
		s := newImportSource(1).dense(2)
		topic := imports.create(spec)
		require.NoError(t, s.send(t, imports.open(topic.Logs[1]), s.next))
		require.NoError(t, c.node.Logs().Imports().Promote(t.Context(), topic.Logs[0]))
		l := &keyedLog{cleaning: c, name: "topic~1", all: s.all}
		l.put("own", "entry")
		require.Len(t, l.info().Extents, 2)
		l.stores(l.all)
	})
}

func TestImportIsResumedFromABackupAndTheTrash(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		t := c.T
		s, spec, backup := mixedSource(20), importSpec("log", 20), blobtest.NewMem()
		c.imported(spec, s)
		_, err := node.Backup(t.Context(), c.node, node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})})
		require.NoError(t, err)
		require.Empty(t, c.recoverFrom(backup))
		c.imported(spec, s.sparse(2)).has(s.all)

		require.NoError(t, c.node.Client().Delete(t.Context(), "log"))
		_, err = node.Router(c.node).RestoreTrash(t.Context(), api.TrashRestore{Name: "log"})
		require.NoError(t, err)
		l := c.imported(spec, s.dense(2))
		require.True(t, l.info().Importing)
		l.has(s.all)
	})
}

// A lost object is a loss of exactly its LSNs, and is not taken for a gap.
func TestImportLosesAFragment(t *testing.T) {
	inCleaning(t, -1, func(c *cleaning) {
		s, spec := newImportSource(1), importSpec("log", 1)
		c.imported(spec, s.dense(2))
		before, from := c.mem.Keys("chains/"), s.next
		c.imported(spec, s.sparse(3))
		written, to := c.mem.Keys("chains/")[len(before):], s.next
		l := c.imported(spec, s.gap(4).dense(2))
		c.restart()
		require.True(c, c.mem.Lose(written[len(written)-1]))
		l.stores(slices.Concat(s.all[:2], s.all[5:]), decoder.Range{From: uint64(from), To: uint64(to)})
	})
}
