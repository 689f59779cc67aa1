package raftstore_test

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstore"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the random tests")
	seedCount = flag.Uint64("seeds", 4, "how many seeds the random tests try")
)

// pageSize is fixed, so that a seed does the same on every machine.
const pageSize = 1024

// snapshotIndex is where the snapshot of a random store ends. The log always continues it, so Open reads every entry.
const snapshotIndex = 60

func forEachSeed(t *testing.T, test func(t *testing.T, r *rand.Rand)) {
	limitMemory(t)
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

// limitMemory ends the process if it grows by 512 MiB during a test. Nothing else can stop
// bbolt in a cycle of pages before the system runs out of memory.
func limitMemory(t *testing.T) {
	used := func() uint64 {
		sample := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	limit := used() + 512<<20
	go func() {
		for t.Context().Err() == nil {
			if used() > limit {
				panic(t.Name() + " uses memory without a bound")
			}
			time.Sleep(10 * time.Millisecond)
		}
	}()
}

// newDir returns a directory with an empty database.
func newDir(t *testing.T, o bbolt.Options) string {
	t.Helper()
	dir := t.TempDir()
	db, err := bbolt.Open(filepath.Join(dir, raftstore.BoltName), 0o600, &o)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	return dir
}

func readDatabase(t *testing.T, dir string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, raftstore.BoltName))
	require.NoError(t, err)
	return b
}

func writeDatabase(t *testing.T, dir string, b []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, raftstore.BoltName), b, 0o600))
}

// writeRandomly makes one of the writes that Raft makes. Some entries take several pages.
func writeRandomly(t *testing.T, r *rand.Rand, s *raftstore.Stores) {
	t.Helper()
	first, err := s.Logs.FirstIndex()
	require.NoError(t, err)
	last, err := s.LastIndex()
	require.NoError(t, err)
	switch choice := r.IntN(10); {
	case choice == 0:
		require.NoError(t, s.Stable.SetUint64(raftstore.KeyTerm, r.Uint64()))
	case choice == 1 && first < last:
		require.NoError(t, s.Logs.DeleteRange(0, min(first+r.Uint64N(last-first), snapshotIndex)))
	case choice == 2 && last > snapshotIndex:
		require.NoError(t, s.Logs.DeleteRange(last-r.Uint64N(last-snapshotIndex), last))
	default:
		entries := make([]*raft.Log, 1+r.IntN(40))
		for i := range entries {
			entries[i] = command(last+1+uint64(i), 1)
			if r.IntN(30) == 0 {
				entries[i].Data = append(entries[i].Data, make([]byte, r.IntN(3*pageSize))...)
			}
		}
		require.NoError(t, s.Logs.StoreLogs(entries))
	}
}

// history returns a closed store, and the content of its database after each write.
func history(t *testing.T, r *rand.Rand) (dir string, versions [][]byte) {
	t.Helper()
	dir = newDir(t, bbolt.Options{PageSize: pageSize})
	s := open(t, dir)
	appendCommands(t, s, 1, snapshotIndex)
	snapshot(t, s.Snapshots, snapshotIndex, 1)
	for range 40 {
		writeRandomly(t, r, s)
		versions = append(versions, readDatabase(t, dir))
	}
	require.NoError(t, s.Close())
	return dir, versions
}

// pagesInUse returns the high-water mark of the first meta page, which is one of the two newest.
func pagesInUse(file []byte) int { return int(binary.NativeEndian.Uint64(file[56:])) }

func pageOf(file []byte, id int) []byte { return file[id*pageSize:][:pageSize] }

// children returns the page ids in all that looks like a branch page, each as a part of the file.
func children(file []byte) (ids [][]byte) {
	for id := range pagesInUse(file) {
		page := pageOf(file, id)
		if binary.NativeEndian.Uint16(page[8:]) != 1 {
			continue
		}
		for i := range min(int(binary.NativeEndian.Uint16(page[10:])), pageSize/16-1) {
			ids = append(ids, page[24+16*i:][:8])
		}
	}
	return ids
}

// Each kind of damage changes a file, and may use an older version of it.
var damages = []struct {
	name  string
	apply func(r *rand.Rand, file, older []byte) []byte
}{
	{"old and new sectors", func(r *rand.Rand, file, older []byte) []byte {
		size := pageSize >> r.IntN(2)
		odds := 2 + r.IntN(20)
		for at := 0; at < len(older); at += size {
			if r.IntN(odds) == 0 {
				copy(file[at:], older[at:at+size])
			}
		}
		return file
	}},
	{"old meta pages", func(_ *rand.Rand, file, older []byte) []byte {
		copy(file, older[:2*pageSize])
		return file
	}},
	{"redirected children", func(r *rand.Rand, file, _ []byte) []byte {
		for _, child := range children(file) {
			if r.IntN(10) == 0 {
				binary.NativeEndian.PutUint64(child, uint64(r.IntN(pagesInUse(file)+2)))
			}
		}
		return file
	}},
	{"misplaced page", func(r *rand.Rand, file, _ []byte) []byte {
		n := pagesInUse(file)
		to := r.IntN(n)
		copy(pageOf(file, to), pageOf(file, r.IntN(n)))
		if r.IntN(2) == 0 {
			binary.NativeEndian.PutUint64(pageOf(file, to), uint64(to))
		}
		return file
	}},
	{"truncation", func(r *rand.Rand, file, _ []byte) []byte {
		return file[:r.IntN(min(len(file), (pagesInUse(file)+2)*pageSize))]
	}},
	{"flipped bytes", func(r *rand.Rand, file, _ []byte) []byte {
		n := pagesInUse(file)
		for range 1 + r.IntN(4) {
			within := pageSize >> r.IntN(7) // the structure is at the start of a page
			pageOf(file, r.IntN(n))[r.IntN(within)] ^= byte(1 + r.IntN(255))
		}
		return file
	}},
}

// requireWorks writes to a store and closes it. Then bbolt's own check and Open must accept it.
func requireWorks(t *testing.T, r *rand.Rand, dir string, s *raftstore.Stores) {
	t.Helper()
	for range 4 {
		writeRandomly(t, r, s)
	}
	require.NoError(t, s.Close())

	db, err := bbolt.Open(filepath.Join(dir, raftstore.BoltName), 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.View(func(tx *bbolt.Tx) error { return <-tx.Check() }))
	require.NoError(t, db.Close())

	s, err = raftstore.Open(dir, options())
	require.NoError(t, err)
	require.NoError(t, s.Close())
}

func TestDamagedPagesAreRefusedOrHarmless(t *testing.T) {
	refused := map[string]int{}
	forEachSeed(t, func(t *testing.T, r *rand.Rand) {
		dir, versions := history(t, r)
		for round := range 50 * len(damages) {
			damage := damages[round%len(damages)]
			newer := 1 + r.IntN(len(versions)-1)
			older := max(0, newer-1-r.IntN(6))
			writeDatabase(t, dir, damage.apply(r, bytes.Clone(versions[newer]), versions[older]))

			s, err := raftstore.Open(dir, options())
			if err == nil {
				requireWorks(t, r, dir, s)
				continue
			}
			refused[damage.name]++
			require.ErrorAs(t, err, new(*raftstore.OpenError), "round %d: %s", round, damage.name)
			require.NotContains(t, err.Error(), "raft's store: ", "round %d: %s causes a panic", round, damage.name)
		}
	})
	for _, damage := range damages {
		require.NotZero(t, refused[damage.name], "%s never took effect", damage.name)
	}
}

func TestEveryCommittedVersionOpens(t *testing.T) {
	forEachSeed(t, func(t *testing.T, r *rand.Rand) {
		dir, versions := history(t, r)
		for _, file := range versions {
			// A crash may tear the meta page that is being written.
			for _, torn := range []int{-1, 0, 1} {
				file := bytes.Clone(file)
				if torn >= 0 {
					clear(pageOf(file, torn)[40:])
				}
				writeDatabase(t, dir, file)
				s, err := raftstore.Open(dir, options())
				require.NoError(t, err)
				require.NoError(t, s.Close())
			}
		}
	})
}

func TestOpenRefusesACycleOfPages(t *testing.T) {
	limitMemory(t)
	dir := newDir(t, bbolt.Options{PageSize: pageSize})
	s := open(t, dir)
	appendCommands(t, s, 1, 100)
	require.NoError(t, s.Close())

	file := readDatabase(t, dir)
	for id := range pagesInUse(file) {
		if page := pageOf(file, id); binary.NativeEndian.Uint16(page[8:]) == 1 {
			binary.NativeEndian.PutUint64(page[24:], uint64(id)) // a branch becomes its own first child
		}
	}
	writeDatabase(t, dir, file)
	for _, text := range []string{"has damaged raft files: raft.db", "is used twice", "docs/operations/troubleshooting.md"} {
		requireRefused(t, dir, text)
	}
	require.Equal(t, file, readDatabase(t, dir), "a refusal writes nothing")
}

func TestOpenAcceptsEveryFormOfFreelist(t *testing.T) {
	for name, c := range map[string]struct {
		options bbolt.Options
		free    int // pages
	}{
		"not stored":            {bbolt.Options{NoFreelistSync: true}, 10},
		"too long for a header": {bbolt.Options{}, 1 << 16},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c.options.PageSize = pageSize
			c.options.NoSync = true
			db, err := bbolt.Open(filepath.Join(dir, raftstore.BoltName), 0o600, &c.options)
			require.NoError(t, err)
			key := []byte("filler")
			require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucket(key)
				if err != nil {
					return err
				}
				return b.Put(key, make([]byte, c.free*pageSize))
			}))
			require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.DeleteBucket(key) }))
			require.GreaterOrEqual(t, db.Stats().PendingPageN, c.free)
			require.NoError(t, db.Close())
			appendCommands(t, open(t, dir), 1, 3)
		})
	}
}

func TestOpenWarnsOfADamagedMetaPage(t *testing.T) {
	for damaged := range 3 { // 2: none
		dir := newDir(t, bbolt.Options{PageSize: pageSize})
		s := open(t, dir)
		appendCommands(t, s, 1, 10)
		require.NoError(t, s.Close())
		if damaged < 2 {
			file := readDatabase(t, dir)
			pageOf(file, damaged)[40]++
			writeDatabase(t, dir, file)
		}

		var log strings.Builder
		o := options()
		o.Logger = raftlog.New(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})))
		s, err := raftstore.Open(dir, o)
		require.NoError(t, err)
		require.NoError(t, s.Close())
		require.Equal(t, damaged < 2, strings.Contains(log.String(), "meta pages of raft.db is damaged"), "page %d: %s", damaged, &log)
	}
}
