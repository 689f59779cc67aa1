package wal_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

// replay is a node with logs that were written together, whose bucket is 25 ms away.
type replay struct {
	*testing.T
	*testcluster.Proc
	mem           *blobtest.Mem
	logs          []*wpd.Log
	rounds, size  int
	gets, fetched atomic.Int64 // of fragments and packs
	repeats       atomic.Int64 // the gets of objects that were read before
}

// replayEntry is the entry of a log at an LSN.
func replayEntry(log int, lsn wpd.LSN, size int) []byte {
	b := make([]byte, size)
	binary.BigEndian.PutUint64(b, uint64(log)<<32|uint64(lsn))
	return b
}

// newReplay writes rounds entries to each log. Each round becomes a fragment. The cache is off, so
// readers can share nothing by chance.
func newReplay(t *testing.T, logs, rounds, size int, prefetch int64) *replay {
	return newSpreadReplay(t, logs, rounds, size, prefetch, 1)
}

// newSpreadReplay makes several fragments of each round, and spreads the logs over them at random.
func newSpreadReplay(t *testing.T, logs, rounds, size int, prefetch int64, fragments int) *replay {
	r := &replay{T: t, mem: blobtest.NewMem(), rounds: rounds, size: size}
	w := &testcluster.World{Raw: r.mem, Config: node.Config{Log: wal.Settings{
		CacheBytes: -1, PrefetchNodeBytes: prefetch, FlushInterval: 10 * time.Millisecond, ScrubBytesPerSec: -1,
	}}}
	var err error
	r.Proc, err = w.Start(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Stop()) })
	r.logs = make([]*wpd.Log, logs)
	writers := make([]*wpd.Writer, logs)
	r.each(func(i int) (err error) {
		if r.logs[i], err = r.Client().Create(t.Context(), fmt.Sprint("log", i), wpd.LogConfig{}); err == nil {
			writers[i], err = r.logs[i].Writer(t.Context())
		}
		return err
	})
	random := rand.New(rand.NewPCG(3, 3))
	for round := range rounds {
		order := random.Perm(logs)
		r.each(func(i int) error {
			time.Sleep(time.Duration(order[i]%fragments) * 50 * time.Millisecond)
			_, err := writers[i].Append(t.Context(), replayEntry(i, wpd.LSN(round+1), size))
			return err
		})
	}
	r.each(func(i int) error { return writers[i].Close() })
	var keys sync.Map
	r.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind != blobtest.Read || !strings.HasPrefix(op.Key, "chains/") && !strings.HasPrefix(op.Key, "packs/") {
			return nil
		}
		if head, size, err := r.mem.ReadRange(t.Context(), op.Key, 0, fragment.HeadLen); err == nil {
			if h, err := fragment.DecodeHead(head); err == nil && h.Kind == fragment.KindIndex {
				return nil // without a cache, each look-up reads one
			}
			r.fetched.Add(min(op.Length, size-op.Offset))
		}
		r.gets.Add(1)
		if _, before := keys.Swap(op.Key, true); before {
			r.repeats.Add(1)
		}
		time.Sleep(25 * time.Millisecond)
		return nil
	})
	return r
}

// each runs f for all logs at once.
func (r *replay) each(f func(i int) error) {
	r.Helper()
	errs := make([]error, len(r.logs))
	var wg sync.WaitGroup
	for i := range r.logs {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	require.NoError(r, errors.Join(errs...))
}

// read checks the entries of log i in [from, to), and calls pause after each.
func (r *replay) read(i int, from, to wpd.LSN, pause func(wpd.LSN)) error {
	reader, err := r.logs[i].Reader(r.Context(), wpd.From(from))
	if err != nil {
		return err
	}
	defer reader.Close()
	for lsn := from; lsn < to; lsn++ {
		e, err := reader.Next(r.Context())
		if err != nil {
			return fmt.Errorf("log %d: %w", i, err)
		}
		if e.LSN != lsn || !bytes.Equal(e.Data, replayEntry(i, lsn, r.size)) {
			return fmt.Errorf("log %d: LSN %d with %x in the place of LSN %d", i, e.LSN, e.Data[:8], lsn)
		}
		pause(lsn)
	}
	if _, err := reader.Next(r.Context()); err != io.EOF {
		return fmt.Errorf("log %d: %v at LSN %d, want the end", i, err, to)
	}
	return nil
}

func (r *replay) readAll(i int, pause func(wpd.LSN)) error {
	return r.read(i, 1, wpd.LSN(r.rounds+1), pause)
}

func (r *replay) compact() {
	report, err := r.Client().RunGC(r.Context())
	require.NoError(r, err)
	require.Positive(r, report.Compactions)
	r.gets.Store(0)
	r.fetched.Store(0)
}

// requireCost checks the bytes that were fetched for each byte of the logs, and the requests for each round.
func (r *replay) requireCost(bytes, gets float64) {
	r.Helper()
	synctest.Wait()
	gotBytes, gotGets := float64(r.fetched.Load())/float64(len(r.logs)*r.rounds*r.size), float64(r.gets.Load())/float64(r.rounds)
	r.Logf("%.2f times the bytes, %.2f requests for each round", gotBytes, gotGets)
	require.LessOrEqual(r, gotBytes, bytes)
	require.LessOrEqual(r, gotGets, gets)
	time.Sleep(time.Second) // for requests that closed readers have left in flight
	require.Zero(r, r.Node.Logs().Prefetched())
}

func noPause(wpd.LSN) {}

func TestReplayReadsEachObjectOnce(t *testing.T) {
	// A request also fetches gaps of up to 256 KiB, and the scheduler decides which slices become gaps. With few logs
	// that would not average out, so their compacted slices are larger.
	const rounds = 48
	logs, size := testenv.Pick(50, 1000), testenv.Pick(6<<10, 4<<10)
	fragmentBytes := int64(logs * size)
	for _, c := range []struct {
		name        string
		prefetch    int64
		stagger     time.Duration // between the starts of two readers
		pause       time.Duration // the most after each entry
		compacted   bool
		bytes, gets float64
	}{
		{name: "at once", prefetch: 8 * fragmentBytes, bytes: 1.1, gets: 1.25},
		{name: "no room to prefetch", prefetch: 64 << 10, pause: 5 * time.Millisecond, bytes: 1.1, gets: 1.25},
		{name: "unevenly", prefetch: 8 * fragmentBytes, pause: 30 * time.Millisecond, bytes: 1.1, gets: 1.25},
		{name: "one after another", prefetch: 8 * fragmentBytes, stagger: 200 * time.Millisecond / time.Duration(logs), bytes: 1.5, gets: 2},
		{name: "compacted", prefetch: 8 * fragmentBytes, compacted: true, bytes: 1.1, gets: 1.25},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newReplay(t, logs, rounds, size, c.prefetch)
				if c.compacted {
					r.compact()
				}
				order := rand.New(rand.NewPCG(1, 1)).Perm(logs)
				r.each(func(i int) error {
					time.Sleep(time.Duration(order[i]) * c.stagger)
					random := rand.New(rand.NewPCG(2, uint64(i)))
					return r.readAll(i, func(wpd.LSN) {
						if n := r.Node.Logs().Prefetched(); n > c.prefetch+2*fragmentBytes+2*fragmentBytes/10 {
							t.Errorf("%d bytes are prefetched", n)
						}
						time.Sleep(time.Duration(random.Float64() * float64(c.pause)))
					})
				})
				r.requireCost(c.bytes, c.gets)
			})
		})
	}
}

// Each fragment holds a few of the logs, and one reader misses its turn for longer than those few would
// wait for it. The others are still reading, so it is not left behind to fetch its slices by itself.
func TestLateReaderIsAwaitedWhilePeersRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, pace, late = 128, 56, 20 * time.Millisecond, 700 * time.Millisecond
		r := newSpreadReplay(t, logs, rounds, 1<<10, 16<<20, 16)
		r.each(func(i int) error {
			var began time.Time
			return r.readAll(i, func(lsn wpd.LSN) {
				if lsn == 1 {
					began = time.Now()
				}
				if i == 0 && lsn == 8 {
					r.repeats.Store(0) // the first few readers began alone
					time.Sleep(late)
				}
				time.Sleep(time.Until(began.Add(time.Duration(lsn) * pace)))
			})
		})
		require.Zero(t, r.repeats.Load())
	})
}

// The slow readers would need a minute, or never go on.
func TestSlowReadersHoldNoOthersBack(t *testing.T) {
	const logs, rounds = 24, 96
	for _, c := range []struct {
		name  string
		slow  int
		pause time.Duration
	}{{"one is slow", 1, 90 * time.Millisecond}, {"half are slow", logs / 2, 600 * time.Millisecond}, {"one is fast", logs - 1, 200 * time.Millisecond}, {"half stall", logs / 2, time.Hour}} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newReplay(t, logs, rounds, 1<<10, 32*logs<<10)
				began := time.Now()
				r.each(func(i int) error { return r.readAll(i, noPause) })
				unhindered := time.Since(began)

				began = time.Now()
				var fast sync.WaitGroup
				fast.Add(logs - c.slow)
				finished := make(chan struct{})
				go func() {
					fast.Wait()
					close(finished)
				}()
				r.each(func(i int) error {
					if i < c.slow {
						return r.readAll(i, func(wpd.LSN) {
							select {
							case <-finished:
							case <-time.After(c.pause):
							}
						})
					}
					defer fast.Done()
					err := r.readAll(i, noPause)
					if took := time.Since(began); took > 2*unhindered+time.Second {
						t.Errorf("log %d took %v, and %v without slow readers", i, took, unhindered)
					}
					return err
				})
			})
		})
	}
}

// One request serves all logs. Its damage, and the loss of a whole fragment, reach exactly the readers concerned.
func TestDamageInASharedRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, size, victim = 12, 30, 1 << 10, 5
		r := newReplay(t, logs, rounds, size, 1<<20)
		keyOf := func(lsn wpd.LSN) (key string, body []byte, at int) {
			for _, key := range r.mem.Keys("chains/") {
				body, _ := r.mem.Object(key)
				if at := bytes.Index(body, replayEntry(victim, lsn, size)); at >= 0 {
					return key, bytes.Clone(body), at
				}
			}
			t.Fatal("no fragment has LSN", lsn)
			return
		}
		key, body, at := keyOf(7)
		body[at+20] ^= 1
		r.mem.Put(key, body)
		key, _, _ = keyOf(9)
		require.True(t, r.mem.Lose(key))
		key, _, _ = keyOf(11)
		flipped := r.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: key, Flip: 200, Count: 1})

		lost := make([][]wpd.LSN, logs)
		r.each(func(i int) error {
			next := wpd.LSN(1)
			for e, err := range r.logs[i].Read(t.Context(), wpd.Earliest) {
				if loss, ok := errors.AsType[*wpd.DataLossError](err); ok && loss.From == next && loss.To == next+1 {
					lost[i] = append(lost[i], next)
				} else if err != nil || !bytes.Equal(e.Data, replayEntry(i, next, size)) {
					return fmt.Errorf("log %d at LSN %d: wrong entry, or %v", i, next, err)
				}
				next++
			}
			if next != rounds+1 {
				return fmt.Errorf("log %d ends at LSN %d", i, next)
			}
			return nil
		})
		require.Equal(t, 1, flipped.Hits())
		for i, got := range lost {
			if i == victim {
				require.Equal(t, []wpd.LSN{7, 9}, got)
			} else {
				require.Equal(t, []wpd.LSN{9}, got, "log %d", i)
			}
		}
		r.requireCost(1.2, 2)
	})
}

// Logs and forks that end inside shared slices are read while their fragments are compacted and
// deleted, and one log is trimmed.
func TestReplayAcrossCompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, size, forked, trimmed = 12, 80, 1 << 10, 3, 4
		r := newReplay(t, logs, rounds, size, 8*logs*size)
		var err error
		r.logs[forked], err = r.logs[forked].Fork(t.Context(), "fork", wpd.ForkOptions{At: 61})
		require.NoError(t, err)
		var paused sync.WaitGroup
		paused.Add(logs)
		collected := make(chan struct{})
		go func() {
			defer close(collected)
			paused.Wait()
			before := r.mem.Keys("chains/")
			err := r.logs[trimmed].Trim(t.Context(), 70)
			if err == nil {
				_, err = r.Client().RunGC(t.Context())
			}
			if after := r.mem.Keys("chains/"); err != nil || len(after) > len(before)-rounds {
				t.Errorf("%d of %d fragments are left: %v", len(after), len(before), err)
			}
		}()
		r.each(func(i int) error {
			end := wpd.LSN(rounds + 1)
			if i == forked {
				end = 61
			}
			err := r.read(i, 1, end, func(lsn wpd.LSN) {
				if lsn == 10 {
					paused.Done()
					<-collected
				}
			})
			if i != trimmed {
				return err
			}
			if _, ok := errors.AsType[*wpd.TrimmedError](err); !ok {
				return fmt.Errorf("the trimmed log ends with %v", err)
			}
			return r.read(i, 70, end, noPause)
		})
		time.Sleep(time.Second)
		require.Zero(t, r.Node.Logs().Prefetched())
	})
}
