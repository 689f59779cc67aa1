package offline_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

// counted is a store that counts its requests.
type counted struct {
	segment.Store
	mu        sync.Mutex
	requests  int
	fragments int // reads of chain objects other than openings
}

func (s *counted) count(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	if _, n, err := fragment.ParseChainKey(key); err == nil && n > 0 {
		s.fragments++
	}
}

func (s *counted) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.count(key)
	return s.Store.ReadRange(ctx, key, offset, length)
}

func (s *counted) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	s.count(prefix)
	return s.Store.List(ctx, prefix, after)
}

func (w *managed) openCounted(o offline.Options) (*offline.Bucket, *counted) {
	w.t.Helper()
	store := &counted{Store: w.store}
	b, err := offline.Open(w.t.Context(), store, o)
	require.NoError(w.t, err)
	return b, store
}

// quietBesideBusy writes one fragment of a quiet log amid 1,000 of a busy one.
func quietBesideBusy(t *testing.T) (w *managed, quiet, busy *model) {
	w = newManaged(t)
	busy = w.log("busy")
	w.write(500, busy)
	quiet = w.log("quiet")
	w.fragment(w.cw, 1, quiet)
	w.write(500, busy)
	return w, quiet, busy
}

// stages are the states of a chain, in the order of its life. uncovered is how many fragments follow the last summary.
var stages = []struct {
	name      string
	reach     func(w *managed)
	uncovered int
}{
	{"open", func(*managed) {}, 43},
	{"cut", func(w *managed) { w.cut(0) }, 0},
	{"sealed", func(w *managed) { w.end() }, 0},
	{"in a checkpoint", func(w *managed) { w.checkpoint() }, 0},
	{"compacted", func(w *managed) { w.cycle() }, 0},
}

func TestRequestsFollowTheLogThatIsRead(t *testing.T) {
	w, quiet, busy := quietBesideBusy(t)
	for _, stage := range stages {
		stage.reach(w)
		b, store := w.openCounted(offline.Options{})
		got, err := w.ranges(b, quiet, offline.ReadOptions{})
		require.NoError(t, err)
		require.Equal(t, "[1, 2)", got)
		require.Less(t, store.requests, 50+stage.uncovered, stage.name)
		t.Log(stage.name, ": ", store.requests, " requests for the quiet log")

		b, store = w.openCounted(offline.Options{})
		got, err = w.ranges(b, busy, offline.ReadOptions{From: w.seek(b, busy, busy.time)})
		require.NoError(t, err)
		require.True(t, strings.HasSuffix(got, ", 2001)"), got)
		require.Less(t, store.requests, 50+stage.uncovered, stage.name)
		t.Log(stage.name, ": ", store.requests, " requests for the last entry by time")
	}
}

func (w *managed) seek(b *offline.Bucket, m *model, at fragment.Micros) fragment.LSN {
	w.t.Helper()
	l, err := b.Find(m.name)
	require.NoError(w.t, err)
	lsn, err := b.SeekTime(w.t.Context(), l, time.UnixMicro(int64(at)))
	require.NoError(w.t, err)
	return lsn
}

func TestSeekTimeSkipsOnlyOlderEntries(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.apart = true
	for range 5 {
		w.cut(20, a)
		if err := w.compactChain(1); err != nil {
			require.ErrorIs(t, err, errApart)
		}
	}
	w.end()
	w.open()
	w.move(a)
	w.cut(40, a)
	w.cut(40, a)
	w.trim(a, 6)
	fromChains := w.bucket()
	w.checkpoint()
	for _, b := range []*offline.Bucket{fromChains, w.bucket()} {
		left := b.Logs()[0].First
		for at := fragment.Micros(0); at <= a.time+10; at += 5 {
			first := max(left, fragment.LSN(max(at-1, 0)/10*2+1)) // a batch has two entries, and is 10 µs after the one before
			lsn := w.seek(b, a, at)
			require.GreaterOrEqual(t, lsn, left)
			require.LessOrEqual(t, lsn, first, "at %d", at)
			require.Less(t, first-lsn, fragment.LSN(41), "at %d", at)
		}
	}
}

func TestOpenAgainReadsOnlyNewFragments(t *testing.T) {
	w, quiet, busy := quietBesideBusy(t)
	b := w.bucket()
	again := func() (fragments int) {
		before, previous := names(b), b
		var store *counted
		b, store = w.openCounted(offline.Options{Previous: previous})
		require.Equal(t, names(w.bucket()), names(b))
		require.Equal(t, before, names(previous), "the earlier view stays as it is")
		return store.fragments
	}
	require.Zero(t, again())
	w.write(3, quiet)
	require.Equal(t, 3, again())
	for _, stage := range stages {
		stage.reach(w)
		again()
		require.Zero(t, again(), stage.name)
		for _, m := range []*model{quiet, busy} {
			got, err := w.ranges(b, m, offline.ReadOptions{})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("[1, %d)", m.end()), got, stage.name)
		}
	}
}

func TestOpenAgainSeesLossesAndRepairs(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.cut(4, a)
	w.checkpoint()
	b := w.bucket()
	keys := []string{a.where[7], w.cuts[0].Index.Key}
	intact := w.mem.Clone()
	w.remove(keys...)
	b, _ = w.openCounted(offline.Options{Previous: b})
	require.Equal(t, keys[:1], b.LostObjects())

	body, _ := intact.Object(keys[0])
	w.mem.Put(keys[0], body)
	b, _ = w.openCounted(offline.Options{Previous: b})
	require.Empty(t, b.LostObjects())
	require.Equal(t, []string{"a@1 [1, 9)"}, names(b))
}

// A bucket that is put back to an older copy gets other objects under the keys that an earlier view has seen.
func TestOpenAgainAfterARollback(t *testing.T) {
	write := func(w *world, cw *segment.Writer, id fragment.LogID, name string, fragments int) {
		m := w.attach(cw, id, name)
		for range fragments {
			w.fragment(cw, 1, m)
		}
	}
	// Each case writes the history from before the rollback, or the one that replaces it.
	for name, history := range map[string]func(w *world, rolledBack bool){
		"another chain has the same epoch": func(w *world, rolledBack bool) {
			first := w.chain(1)
			write(w, first, 1, "a", 3)
			w.seal(first)
			if rolledBack {
				write(w, w.chain(2), 1, "a", 8)
			} else {
				write(w, w.chain(2), 2, "b", 5)
			}
		},
		"a seal has the key of the last fragment": func(w *world, rolledBack bool) {
			first := w.chain(1)
			if !rolledBack {
				write(w, first, 1, "a", 4)
				return
			}
			write(w, first, 1, "a", 3)
			w.seal(first)
			write(w, w.chain(2), 2, "b", 5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			open := func(w *world, previous *offline.Bucket) *offline.Bucket {
				b, err := offline.Open(t.Context(), w.store, offline.Options{Previous: previous})
				require.NoError(t, err)
				return b
			}
			before, after := newWorld(t), newWorld(t)
			after.history = 1
			history(before, false)
			history(after, true)
			previous := open(before, nil)
			want := names(open(after, nil))
			require.NotEqual(t, names(previous), want)
			require.Equal(t, want, names(open(after, previous)))
		})
	}
}
