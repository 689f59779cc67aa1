package diskcache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// rig is an open cache in a bubble. Each of its entries takes one block.
type rig struct {
	*Cache
	t   *testing.T
	log bytes.Buffer
}

func start(t *testing.T, dir string, blocks int64, d disk) *rig {
	t.Helper()
	r := &rig{t: t}
	var err error
	r.Cache, err = open(Config{Dir: dir, Bytes: blocks * blockBytes, Logger: slog.New(slog.NewTextHandler(&r.log, nil))}, d)
	require.NoError(t, err)
	t.Cleanup(r.stop)
	synctest.Wait()
	return r
}

func (r *rig) stop() { r.Close(context.Background()) }

func dataOf(key string) []byte { return bytes.Repeat([]byte(key), 500) }

func (r *rig) path(key string) string { return idOf("s", key).path(r.cfg.Dir) }

// put stores an entry for each letter, and waits for the writes.
func (r *rig) put(keys string) {
	for key := range strings.SplitSeq(keys, "") {
		r.Scope("s").Put(key, dataOf(key))
	}
	synctest.Wait()
}

// served returns the letters whose entries the cache serves, and checks their bytes.
func (r *rig) served(keys string) (found string) {
	for key := range strings.SplitSeq(keys, "") {
		if r.Scope("s").Get(key, func(data []byte) error { require.Equal(r.t, dataOf(key), data); return nil }) {
			found += key
		}
	}
	return found
}

func (r *rig) files() int {
	names, err := filepath.Glob(filepath.Join(r.cfg.Dir, "*"+suffix))
	require.NoError(r.t, err)
	return len(names)
}

func count(c prometheus.Counter) int { return int(testutil.ToFloat64(c)) }

func TestLeastRecentlyUsedIsEvicted(t *testing.T) {
	for name, limits := range map[string][2]int{"by size": {3, filesMax}, "by number": {100, 3}} {
		bubble.Test(t, func(t *testing.T) {
			r := start(t, t.TempDir(), int64(limits[0]), osDisk)
			r.filesMax = limits[1]
			r.put("abca")
			require.Equal(t, 3, count(r.metrics.writes), "an entry is written once")
			require.Equal(t, "b", r.served("b"))
			r.put("de")
			require.Equal(t, "bde", r.served("abcde"), name)
			require.Equal(t, 3, r.files())

			r.Scope("s").Put("large", make([]byte, r.cfg.Bytes))
			synctest.Wait()
			require.Equal(t, 1, count(r.metrics.dropped))
			require.Equal(t, "bde", r.served("abcde"), "an entry that cannot fit evicts nothing")
		})
	}
}

func TestRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new", "cache")
		r := start(t, dir, 4, osDisk)
		r.put("abc")
		r.Scope("s").Put("d", dataOf("d")) // Close waits for it
		r.stop()
		r.put("e")
		for i, key := range []string{"a", "b", "c", "d"} {
			require.NoError(t, os.Chtimes(r.path(key), time.Time{}, time.Unix(int64(1000+i), 0)))
		}

		r = start(t, dir, 4, osDisk)
		require.Equal(t, "abcd", r.served("abcde"))
		require.False(t, r.Scope("other").Has("a"))
		r.stop()

		r = start(t, dir, 2, osDisk)
		require.Equal(t, "cd", r.served("abcd"), "a lower limit evicts the oldest")
		require.Equal(t, 2, r.files())
	})
}

// A bad file is a miss, is counted and logged once, and is replaced by the next Put. That
// holds whether it went bad while the cache was open or between two runs.
func TestBadFiles(t *testing.T) {
	flip := func(at int) func(*rig) error {
		return func(r *rig) error {
			b, err := os.ReadFile(r.path("a"))
			require.NoError(r.t, err)
			b[at] ^= 1
			return os.WriteFile(r.path("a"), b, 0o600)
		}
	}
	copyOf := func(scope, key string) func(*rig) error {
		return func(r *rig) error {
			return os.WriteFile(r.path("a"), append(header(idOf(scope, key), dataOf("b")), dataOf("b")...), 0o600)
		}
	}
	for name, fault := range map[string]func(*rig) error{
		"id": flip(0), "checksum": flip(idLen), "data": flip(300),
		"another key's": copyOf("s", "b"), "another scope's": copyOf("other", "a"),
		"truncated": func(r *rig) error { return os.Truncate(r.path("a"), 100) },
		"empty":     func(r *rig) error { return os.Truncate(r.path("a"), 0) },
		"missing":   func(r *rig) error { return os.Remove(r.path("a")) },
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %t", name, restart), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					r := start(t, t.TempDir(), 4, osDisk)
					r.put("ab")
					require.NoError(t, fault(r))
					faults := 1
					if restart {
						r.stop()
						r = start(t, r.cfg.Dir, 4, osDisk)
						if name == "missing" {
							faults = 0 // it was never listed
						}
					}
					require.Equal(t, "b", r.served("aab"))
					require.Equal(t, faults, count(r.metrics.readErrors))
					require.Equal(t, faults, strings.Count(r.log.String(), "is unusable"))
					r.put("a")
					require.Equal(t, "ab", r.served("ab"))
					require.Zero(t, count(r.metrics.writeErrors))
				})
			})
		}
	}
}

func TestRefusedEntryIsDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 4, osDisk)
		r.put("a")
		require.False(t, r.Scope("s").Get("a", func([]byte) error { return errors.New("not the row's") }))
		require.Empty(t, r.served("a"))
		require.Contains(t, r.log.String(), "not the row's")
	})
}

// fullFile takes the header, and then runs out of space.
type fullFile struct{ io.WriteCloser }

func (f fullFile) Write(b []byte) (int, error) {
	if len(b) > headerLen {
		return 0, syscall.ENOSPC
	}
	return f.WriteCloser.Write(b)
}

// While writes fail, the cache serves what it has and leaves no partial file. It logs one
// line a second, and writes again once the disk allows it.
func TestDiskFullOrReadOnly(t *testing.T) {
	for fault, blocks := range map[syscall.Errno]int64{syscall.ENOSPC: 3, syscall.EROFS: 2} {
		bubble.Test(t, func(t *testing.T) {
			var failing atomic.Bool
			d := osDisk
			d.create = func(dir *os.Root, name string) (io.WriteCloser, error) {
				if failing.Load() && fault == syscall.EROFS {
					return nil, fault
				}
				f, err := osDisk.create(dir, name)
				if failing.Load() {
					f = fullFile{f}
				}
				return f, err
			}
			d.remove = func(dir *os.Root, name string) error {
				if failing.Load() && fault == syscall.EROFS {
					return fault
				}
				return osDisk.remove(dir, name)
			}
			r := start(t, t.TempDir(), blocks, d)
			r.put("ab")
			failing.Store(true)
			r.put("cde")
			require.Equal(t, 3, count(r.metrics.writeErrors))
			require.Equal(t, 1, strings.Count(r.log.String(), fault.Error()))
			require.Equal(t, "ab", r.served("abcde"))
			require.Equal(t, 2, r.files())
			failing.Store(false)
			r.put("c")
			require.Equal(t, "bc", r.served("bcde"))
		})
	}
}

func TestDirectoryOnReadOnlyDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := osDisk
		d.mkdir = func(string, fs.FileMode) error { return syscall.EROFS }
		r := start(t, filepath.Join(t.TempDir(), "cache"), 4, d)
		require.Contains(t, r.log.String(), "the disk cache is off")
		r.put("a")
		require.Empty(t, r.served("a"))
		require.Equal(t, 1, count(r.metrics.writeErrors))
	})
}

func TestDirectoryReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "cache")
		r := start(t, dir, 4, osDisk)
		r.put("ab")
		require.NoError(t, os.Rename(dir, dir+".away"))
		require.NoError(t, os.Mkdir(dir, 0o700))
		r.put("c")
		require.Empty(t, r.served("abc"))
		require.Zero(t, r.files())
		require.Contains(t, r.log.String(), dir+" was unmounted, moved or replaced")

		require.NoError(t, os.Remove(dir))
		require.NoError(t, os.Rename(dir+".away", dir))
		r.put("d")
		require.Equal(t, "abd", r.served("abcd"))
	})
}

func TestShrinksWhenTheDiskHasNoSpaceToSpare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 100, osDisk)
		room := 3
		r.cfg.Spare = func() int64 { return int64(room-r.files()) * blockBytes }
		r.put("abcd")
		require.Equal(t, "bcd", r.served("abcd"))
		room = -1
		r.put("e")
		require.Zero(t, r.files())
		require.Contains(t, r.log.String(), errFull.Error())
	})
}

// While a write hangs, reads go on, Put drops what exceeds the queue, and Close returns.
func TestHangingWriteBlocksNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 1<<20, osDisk)
		r.put("a")
		release := make(chan struct{})
		defer close(release)
		r.disk.create = func(*os.Root, string) (io.WriteCloser, error) { <-release; return nil, syscall.EIO }
		data := make([]byte, 1<<20-headerLen)
		for i := range queueBytesMax>>20 + 5 {
			r.Scope("s").Put(fmt.Sprint(i), data)
		}
		synctest.Wait()
		require.Equal(t, 5, count(r.metrics.dropped))
		require.Equal(t, "a", r.served("a0"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r.Close(ctx)
		require.Contains(t, r.log.String(), "has not returned")
	})
}

// While the disk hangs, only the first readers wait for it. Afterwards the cache serves again.
func TestHangingReadIsAMiss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 10, osDisk)
		r.put("ab")
		release := make(chan struct{})
		var started atomic.Int64
		r.cfg.IO = func(do func() error) error {
			started.Add(1)
			<-release
			return do()
		}
		began := time.Now()
		require.Empty(t, r.served(strings.Repeat("ab", 100)))
		require.Equal(t, readWait, time.Since(began))
		require.EqualValues(t, 1, started.Load())
		require.Equal(t, readWait, r.Delay())
		require.Contains(t, r.log.String(), "does not answer")

		close(release)
		synctest.Wait()
		require.Zero(t, r.Delay())
		require.Equal(t, "ab", r.served("ab"))
		require.Zero(t, count(r.metrics.readErrors))
	})
}

func TestCloseGivesUpOnAHangingWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 10, osDisk)
		release := make(chan struct{})
		r.cfg.IO = func(do func() error) error {
			<-release
			return do()
		}
		r.put("ab")
		r.Close(t.Context())
		require.Equal(t, closeWait, r.Delay())

		close(release)
		<-r.done
		require.Zero(t, r.Delay())
		require.Equal(t, 1, r.files(), "the queue is dropped")
	})
}

func TestOtherFilesAreLeftAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, name := t.TempDir(), idOf("s", "x").name()
		subdir, link := idOf("s", "y").path(dir), idOf("s", "z").path(dir)
		require.NoError(t, os.Mkdir(subdir, 0o700))
		require.NoError(t, os.Symlink("notes.txt", link))
		others := []string{link, filepath.Join(subdir, name)}
		for _, other := range []string{"notes.txt", "a" + suffix, name + ".bak", strings.TrimSuffix(name, suffix)} {
			others = append(others, filepath.Join(dir, other))
		}
		for _, path := range others {
			require.NoError(t, os.WriteFile(path, []byte("mine"), 0o600))
		}
		r := start(t, dir, 1, osDisk)
		r.put("abyzc")
		require.Equal(t, "c", r.served("abcxyz"))
		require.Equal(t, 2, count(r.metrics.writeErrors), "the names of y and z are taken")
		for _, path := range others {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, "mine", string(b))
		}
	})
}

// Readers race with eviction. They get the right bytes or a miss, and no fault is reported.
func TestConcurrentUse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), 3, osDisk)
		r.put("abc")
		var wg sync.WaitGroup
		for g := range 4 {
			wg.Go(func() {
				for i := range 300 {
					if key := string(rune('a' + (i+g)%6)); r.served(key) == "" {
						r.Scope("s").Put(key, dataOf(key))
					}
				}
			})
		}
		wg.Wait()
		r.stop()
		require.Positive(t, count(r.metrics.hits))
		require.Zero(t, count(r.metrics.readErrors)+count(r.metrics.writeErrors))
		require.Equal(t, 3, r.files())
	})
}
