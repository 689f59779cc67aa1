package scrub_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/scrub"
)

// world has one open chain with one log, "log1". Fragment n holds LSN n, for n from 1 to 12. The cuts are [1, 5) and [5, 9).
type world struct {
	*chaintest.World
	t       *testing.T
	cluster fragment.ClusterID
	log     fragment.LogID
}

// inWorld runs a test on fake time.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{World: chaintest.New(t), t: t}
		w.View(func(s *fsm.State) { w.cluster = s.Cluster().ID })
		w.Mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version": 1, "cluster": %q}`, w.cluster))
		w.log = w.Log(fsm.LogConfig{})
		for range 2 {
			w.Fragments(4, 100, w.log)
			w.Cut()
		}
		w.Fragments(4, 100, w.log)
		test(t, w)
	})
}

// key returns the key of the chain's object n.
func key(n uint64) string { return fragment.ChainKey(chaintest.Epoch, n) }

// lose removes an object, and returns a function that puts it back.
func (w *world) lose(key string) (restore func()) {
	w.t.Helper()
	b, _ := w.Mem.Object(key)
	require.True(w.t, w.Mem.Lose(key), key)
	return func() { w.Mem.Put(key, b) }
}

// corrupt changes one bit where an object holds a text.
func (w *world) corrupt(key, text string) {
	w.t.Helper()
	b, _ := w.Mem.Object(key)
	at := bytes.Index(b, []byte(text))
	require.Positive(w.t, at, "%s has no %q", key, text)
	b[at] ^= 1
	w.Mem.Put(key, b)
}

// collect compacts or retires the sealed chain, and deletes its fragments.
func (w *world) collect() {
	w.t.Helper()
	store := blobstore.New(w.Mem, blobstore.Options{})
	_, err := gc.New(gc.Config{Store: store, Meta: w.World, Interval: time.Hour}).Collect(w.t.Context(), logservice.Cycle{})
	require.NoError(w.t, err)
	require.NotContains(w.t, w.Mem.Keys(fragment.ChainsPrefix()), key(6))
}

// recorder is a store that records the successful reads of chains, indexes and packs.
type recorder struct {
	segment.Store
	before func(key string) // may be nil

	mu    sync.Mutex
	keys  []string
	bytes int // of all reads
}

func (r *recorder) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if r.before != nil {
		r.before(key)
	}
	data, size, err := r.Store.ReadRange(ctx, key, offset, length)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes += len(data)
	if err == nil && key != fragment.ClusterKey {
		r.keys = append(r.keys, key)
	}
	return data, size, err
}

// read returns the recorded keys that have a prefix, in the order of the reads.
func (r *recorder) read(prefix string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// beforeRead is a change for start that makes the scrub call f before each read.
func beforeRead(f func(key string)) func(*scrub.Config) {
	return func(c *scrub.Config) { c.Store.(*recorder).before = f }
}

// scrubber is a Scrubber that runs until its test ends.
type scrubber struct {
	*scrub.Scrubber
	t     *testing.T
	store *recorder
}

// start runs the scrub of the chain's writer, with a pass every day.
func (w *world) start(changes ...func(*scrub.Config)) *scrubber {
	store := &recorder{Store: w.Store}
	written := uint64(w.Tail(w.log)) // the opening, and a fragment for each entry
	c := scrub.Config{
		Store: store, Meta: w.World, Logger: slog.New(slog.DiscardHandler),
		Cluster: w.cluster, Node: w.Identity(), Boot: 1, BytesPerSec: 1 << 30, Interval: 24 * time.Hour,
		Chain: func(c *fsm.Chain) segment.Chain { return chainmeta.Chain(w.cluster, c) },
		Written: func(e fragment.Epoch) uint64 {
			if e != chaintest.Epoch {
				return 0
			}
			return written
		},
	}
	for _, change := range changes {
		change(&c)
	}
	x := &scrubber{Scrubber: scrub.New(c), t: w.t, store: store}
	var running sync.WaitGroup
	running.Go(new(jobs.Set).Add(w.t.Context(), x.Job()))
	running.Go(new(jobs.Set).Add(w.t.Context(), x.RecheckJob()))
	w.t.Cleanup(running.Wait)
	return x
}

// awaitPass returns the status once a number of passes have ended.
func (x *scrubber) awaitPass(n uint64) scrub.Status {
	x.t.Helper()
	for began := time.Now(); x.Status().Passes < n; time.Sleep(time.Minute) {
		require.Less(x.t, time.Since(began), 48*time.Hour, "pass %d does not end", n)
	}
	return x.Status()
}

// nextPass returns the status at the end of the next pass.
func (x *scrubber) nextPass() scrub.Status {
	x.t.Helper()
	return x.awaitPass(x.Status().Passes + 1)
}

// problems returns each problem as its kind, its object and, if it has any, its lost entries.
func problems(s scrub.Status) (all []string) {
	for _, p := range s.Problems {
		text := fmt.Sprint(p.Kind, " ", p.Object)
		if p.Log != 0 {
			text += fmt.Sprintf(" %s [%d, %d)", p.Name, p.From, p.To)
		}
		all = append(all, text)
	}
	return all
}

func requireHealthy(t *testing.T, s scrub.Status) {
	t.Helper()
	require.Empty(t, problems(s))
	require.Zero(t, s.ProblemsTotal)
	require.Zero(t, s.Skipped)
}
