package export

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestFilesByDayAndLSN(t *testing.T) {
	w := newWorld(t, logOf())
	require.Zero(t, w.run(Config{}).Files)
	midnight := noon.Add(12 * time.Hour).In(time.FixedZone("west", -5*3600))
	w.log.add(noon, "")
	w.log.add(midnight.Add(-time.Microsecond), "\xff\x00", wpd.Header{Key: "k", Value: []byte("1")}, wpd.Header{Key: "k"}, wpd.Header{Key: "\xfe", Value: []byte{0x80}})
	w.log.add(midnight, "c")
	w.log.add(noon, "the clock stepped back")
	r := w.run(Config{})
	require.Equal(t, []string{
		"day=2026-03-01/00000000000000000001-00000000000000000002.parquet",
		"day=2026-03-01/00000000000000000004-00000000000000000004.parquet",
		"day=2026-03-02/00000000000000000003-00000000000000000003.parquet",
	}, w.keys())
	require.Equal(t, ranges{{1, 5}}, w.exported())
	require.EqualValues(t, []uint64{4, 25, 3, 5}, []uint64{r.Entries, uint64(r.EntryBytes), uint64(r.Files), r.Tail})
	require.Zero(t, w.run(Config{}).Files)

	require.NoError(t, w.store.Delete(t.Context(), w.keys()[2]))
	w.log.add(midnight, "e")
	require.EqualValues(t, 2, w.run(Config{}).Entries)
	require.Equal(t, ranges{{1, 6}}, w.exported())
}

func TestTrimmedAndLost(t *testing.T) {
	w := newWorld(t, logOf(slices.Repeat([]string{"x"}, 30)...))
	w.log.trimmed, w.log.lost = 2, Range{20, 23}
	w.log.onRead = func(lsn wpd.LSN) {
		if lsn == 8 {
			w.log.trimmed = 11
		}
	}
	var warnings []error
	r := w.run(Config{Warn: func(err error) { warnings = append(warnings, err) }})
	require.Equal(t, []Range{{1, 3}, {8, 12}}, r.Trimmed)
	require.Equal(t, []Range{{20, 23}}, r.Lost)
	require.Len(t, warnings, 3)
	require.ErrorContains(t, warnings[1], "LSNs 8 to 11 are not in the export: they were trimmed")
	require.Equal(t, ranges{{3, 8}, {12, 20}, {23, 31}}, w.exported())

	w.log.lost = Range{} // repaired
	r = w.run(Config{From: 3})
	require.Equal(t, []Range{{8, 12}}, r.Trimmed)
	require.Empty(t, r.Lost)
	require.Equal(t, ranges{{3, 8}, {12, 31}}, w.exported())
}

func TestEntriesThatAnotherRunSavedAreNotReported(t *testing.T) {
	w := newWorld(t, logOf("a"))
	slow := w.exporter(Config{})
	require.NoError(t, slow.Pass(t.Context()))
	w.log.add(noon, "b")
	w.run(Config{})
	w.log.trimmed = 2
	require.NoError(t, slow.Pass(t.Context()))
	require.Empty(t, slow.Report().Trimmed)
}

func TestRefusedDestinations(t *testing.T) {
	w := newWorld(t, logOf(`{"a":1}`, `{"a":2}`))
	put := func(key, data string) (remove func()) {
		require.NoError(t, w.store.Create(t.Context(), key, []byte(data)))
		return func() { require.NoError(t, w.store.Delete(t.Context(), key)) }
	}
	put(".DS_Store", "x")
	for key, want := range map[string]string{"notes.txt": "not empty", manifestKey: "is damaged"} {
		remove := put(key, "x")
		w.fails(Config{}, ErrConflict, want)
		remove()
	}
	remove := put(manifestKey, `{"version":4}`)
	w.fails(Config{}, ErrConflict, "has version 4")
	remove()

	w.run(Config{})
	w.fails(Config{Identity: Identity{"c2", "orders", 7}}, ErrConflict, "another cluster")
	w.fails(Config{Identity: Identity{"c1", "orders", 8}}, ErrConflict, `had the name "orders"`)
	w.fails(Config{Identity: Identity{"c1", "users", 8}}, ErrConflict, `another log, "orders"`)
	w.fails(Config{Infer: true}, ErrConflict, "no JSON columns")
	for key, want := range map[string]string{
		"day=2026-03-01/merged.parquet":                  "did not write",
		place{}.fileKey(file{"2026-03-02", Range{2, 4}}): "another file has too",
		place{}.claimKey(9):                              "is damaged",
	} {
		remove := put(key, "x")
		w.fails(Config{}, ErrConflict, want)
		remove()
	}
	require.Equal(t, ranges{{1, 3}}, w.exported())

	w.log.entries = w.log.entries[:1]
	w.fails(Config{}, ErrConflict, "restored from an older copy")
}

// A recovery kept two entries, and new ones have taken the LSNs of the exported rest.
func TestReusedLSNsAreRefused(t *testing.T) {
	const exported = 3000 // several pages
	for name, change := range map[string]func(*wpd.Entry){
		"time": func(e *wpd.Entry) { e.Time = e.Time.Add(time.Microsecond) },
		"data": func(e *wpd.Entry) { e.Data = []byte("new") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, logOf())
			for i := range exported {
				w.log.add(noon.Add(time.Duration(i)*time.Second), fmt.Sprintf("%0300d", i))
			}
			follower := w.exporter(Config{})
			require.NoError(t, follower.Pass(t.Context()))
			require.Zero(t, w.run(Config{}).Entries)
			keys := w.keys()
			for i := 2; i < exported; i++ {
				change(&w.log.entries[i])
			}
			w.log.add(noon.Add(time.Hour), "new")
			require.ErrorIs(t, follower.Pass(t.Context()), ErrConflict)
			w.fails(Config{}, ErrConflict, "LSN 3000 in "+keys[0]+" is another entry")
			require.Equal(t, keys, w.keys())
		})
	}
}

// hookedStore calls a hook before each create. An error from it fails the create.
type hookedStore struct {
	blobstore.Raw
	before func(key string) error
}

func (s hookedStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := s.before(key); err != nil {
		return err
	}
	return s.Raw.Create(ctx, key, parts)
}

func (w *world) hooked(before func(key string) error) *blobstore.Bucket {
	return blobstore.New(hookedStore{w.store.Raw(), before}, blobstore.Options{RequestTimeout: time.Hour})
}

// TestRunBetweenAnyTwoCreates pauses a run before each of its creates, while another one, which
// cuts the log differently, exports everything.
func TestRunBetweenAnyTwoCreates(t *testing.T) {
	for at := 1; ; at++ {
		w := newWorld(t, logOf(slices.Repeat([]string{strings.Repeat("x", 100)}, 10)...))
		creates := 0
		var otherErr error
		w.run(Config{fileBytes: 500, To: w.hooked(func(string) error {
			if creates++; creates == at {
				otherErr = w.exporter(Config{fileBytes: 900}).Pass(t.Context())
			}
			return nil
		})})
		require.NoError(t, otherErr)
		require.Equal(t, ranges{{1, 11}}, w.exported())
		if creates < at {
			require.Greater(t, at, 6)
			return
		}
	}
}

// TestRandomRuns has concurrent runs that die at random creates, between appends, trims and
// removals of files.
func TestRandomRuns(t *testing.T) {
	var deaths, pending int
	for seed := range uint64(testenv.Pick(8, 300)) {
		bubble.Test(t, func(t *testing.T) {
			t.Logf("seed %d", seed)
			rnd := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, logOf())
			for range 5 {
				at := noon
				for range rnd.IntN(20) {
					if rnd.IntN(6) == 0 {
						at = noon.AddDate(0, 0, rnd.IntN(3))
					}
					w.log.add(at, strings.Repeat("x", rnd.IntN(200)))
				}
				if rnd.IntN(4) == 0 {
					w.log.trimmed += wpd.LSN(rnd.IntN(len(w.log.entries) - int(w.log.trimmed) + 1))
				}
				if keys := w.keys(); len(keys) > 0 && rnd.IntN(2) == 0 {
					require.NoError(t, w.store.Delete(t.Context(), keys[rnd.IntN(len(keys))]))
				}
				var wg sync.WaitGroup
				errs := make([]error, 3)
				for i := range errs {
					rnd := rand.New(rand.NewPCG(rnd.Uint64(), 0))
					ctx, kill := context.WithCancel(t.Context())
					var mu sync.Mutex // guards rnd, because a slow create is hedged
					x := w.exporter(Config{fileBytes: 300 + rnd.Int64N(1000), To: w.hooked(func(string) error {
						mu.Lock()
						delay := time.Duration(rnd.IntN(1e9))
						dies := rnd.IntN(5) == 0
						mu.Unlock()
						time.Sleep(delay)
						if dies {
							kill()
						}
						return ctx.Err()
					})})
					wg.Go(func() {
						defer kill()
						errs[i] = x.Pass(ctx)
					})
				}
				wg.Wait()
				for _, err := range errs {
					if err != nil {
						require.ErrorIs(t, err, context.Canceled)
						deaths++
					}
				}
				d := destination{store: w.store}
				require.NoError(t, d.list(t.Context()))
				if d.pending != nil {
					pending++
				}
				w.exported()
			}
			w.run(Config{})
			require.Empty(t, w.exported().missing(Range{w.log.trimmed + 1, wpd.LSN(len(w.log.entries) + 1)}))
		})
	}
	require.Greater(t, deaths, 10)
	require.Greater(t, pending, 2)
}

// TestOnlyTheNewestClaimLacksItsFile holds up an upload. The run must not claim the next file,
// although it has encoded it.
func TestOnlyTheNewestClaimLacksItsFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, logOf(slices.Repeat([]string{strings.Repeat("x", 100)}, 10)...))
		var last Progress
		release, done := make(chan struct{}), make(chan error)
		x := w.exporter(Config{fileBytes: 500, Progress: func(p Progress) { last = p }, To: w.hooked(func(key string) error {
			if strings.HasPrefix(key, filesPrefix) {
				<-release
			}
			return nil
		})})
		go func() { done <- x.Pass(t.Context()) }()
		synctest.Wait()
		d := destination{store: w.store}
		require.NoError(t, d.list(t.Context()))
		require.EqualValues(t, 1, d.claims)
		require.NotNil(t, d.pending)
		close(release)
		require.NoError(t, <-done)
		require.Equal(t, ranges{{1, 11}}, w.exported())
		require.Equal(t, Progress{Entries: 10, EntryBytes: 1000, Files: len(w.keys())}, last)
	})
}

func TestFollow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, logOf())
		var warnings []string
		var denied error
		x := w.exporter(Config{
			Infer: true, Warn: func(err error) { w.log.change(func() { warnings = append(warnings, err.Error()) }) },
			To: w.hooked(func(string) (err error) {
				w.log.change(func() { err = denied })
				return err
			}),
		})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- x.Follow(ctx, time.Minute) }()
		after := func(d time.Duration, want ranges) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			require.Equal(t, want, w.exported())
		}
		after(time.Second, nil)
		w.log.add(noon, `{"n":1}`)
		after(58*time.Second, nil)
		after(time.Second, ranges{{1, 2}})

		w.log.add(noon, `{"n":2}`)
		w.log.change(func() { w.log.down = true })
		after(5*time.Minute, ranges{{1, 2}})
		w.log.change(func() { w.log.down = false })
		after(time.Minute, ranges{{1, 3}})

		w.log.change(func() { denied = errors.New("access denied") })
		w.log.add(noon, `{"n":3}`)
		after(5*time.Minute, ranges{{1, 3}})
		w.log.change(func() { denied = nil })
		after(2*time.Minute, ranges{{1, 4}})

		w.log.add(noon, `{"n":4}`)
		stop()
		require.NoError(t, <-done)
		require.Equal(t, ranges{{1, 5}}, w.exported())
		require.Equal(t, "n:int", FormatColumns(x.Report().Columns))
		require.Len(t, warnings, 2, "one for each outage")
		require.Contains(t, warnings[1], "access denied")
	})
}

func TestFollowSaysWhyItsLastPassFailed(t *testing.T) {
	var warning error
	x := newWorld(t, &fakeLog{down: true}).exporter(Config{Warn: func(err error) { warning = err }})
	ctx, stop := context.WithCancel(t.Context())
	stop()
	require.ErrorIs(t, x.Follow(ctx, time.Minute), wpd.ErrUnavailable)
	require.ErrorIs(t, warning, wpd.ErrUnavailable)
}

// TestLargestEntries checks that a file stays within the store's limit when nothing compresses,
// and when columns repeat an entry several times.
func TestLargestEntries(t *testing.T) {
	testenv.FullOnly(t, "it encodes and decodes 50 MiB")
	rnd := rand.NewChaCha8([32]byte{})
	noise := make([]byte, fragment.EntryBytesMax)
	w := newWorld(t, logOf())
	for _, size := range []int{len(noise), 7<<20 - 200, len(noise), len(noise), 1} {
		_, _ = rnd.Read(noise)
		w.log.add(noon, string(noise[:size]))
	}
	w.log.add(noon, fmt.Sprintf(`{"a":"%x"}`, noise[:5<<19]))
	r := w.run(Config{Columns: columnsOf(t, "a:string,b=a:json,c=a:string")})
	require.Equal(t, map[string]uint64{"b": 1, "c": 1}, r.Misfits)
	require.Equal(t, ranges{{1, 7}}, w.exported())
	require.Greater(t, w.bytes(w.keys()[0]).Size(), int64(fileBytesMax-1024))
}

// TestLargestKafkaRecords exports records that no compression fits into an object of the cluster.
func TestLargestKafkaRecords(t *testing.T) {
	testenv.FullOnly(t, "it encodes and decodes 40 MiB")
	noise := make([]byte, fragment.ObjectBytesMax+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	w := newWorld(t, logOf("first"))
	w.log.add(noon, string(noise[24_000:]), wpd.Header{Key: "stack", Value: noise[:24_000]})
	w.log.add(noon, fmt.Sprintf(`{"a":"%x","b":"%x"}`, noise[:1<<20], noise[1<<20:12<<20]))
	require.Empty(t, w.run(Config{Columns: columnsOf(t, "a:string")}).Misfits)
	require.Greater(t, w.bytes(w.keys()[1]).Size(), int64(fragment.ObjectBytesMax))
	w.log.add(noon, "last")
	w.run(Config{}) // it reads the last large file back
	require.Equal(t, ranges{{1, 5}}, w.exported())
}
