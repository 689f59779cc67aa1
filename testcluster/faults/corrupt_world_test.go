package faults

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/logservice"
)

// world is a bucket and a data directory that have one of everything that wpd
// stores, as a node has left them.
type world struct {
	mem   *blobtest.Mem
	dir   string
	saved []byte // metadata, as wpd cluster snapshot save writes them
	// collected says that garbage was collected, so that packs stand in for the fragments.
	collected bool
}

// copied returns the same world once more, in a directory of its own, to be damaged.
func (w world) copied(t *testing.T, dir string) world {
	t.Helper()
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.CopyFS(dir, os.DirFS(w.dir)))
	return world{w.mem.Clone(), dir, w.saved, w.collected}
}

func (w world) bucket() *blobstore.Bucket { return blobstore.New(w.mem, blobstore.Options{}) }

// life is a life of the world's node, which cuts a segment every so many fragments.
func (w world) life(cut uint64) *testcluster.World {
	return &testcluster.World{Raw: w.mem, Dir: w.dir, Config: node.Config{
		NoSync: true, MinFree: -1, GC: node.GCConfig{Interval: -1}, Log: wal.Settings{CutFragments: cut, FragmentBytes: 64 << 10},
	}}
}

// build makes a world, in a bubble.
func build(t *testing.T, dir string) world {
	w := world{mem: blobtest.NewMem(), dir: filepath.Join(dir, "node")}
	ctx := t.Context()

	p, err := w.life(4).Start(ctx) // so many cuts that some are merged
	require.NoError(t, err)
	fill(t, p, "orders", 80, wpd.Compress(wpd.CodecS2))
	fill(t, p, "bills", 5, wpd.ProducerID("till"), wpd.Compress(wpd.CodecZstd))
	require.NoError(t, p.Stop())

	p, err = w.life(1000).Start(ctx)
	require.NoError(t, err)
	fill(t, p, "orders", 8)
	p.Crash()
	last := fragment.Epoch(0)
	for _, key := range w.mem.Keys(fragment.ChainsPrefix()) {
		last, _, err = fragment.ParseChainKey(key)
		require.NoError(t, err)
	}
	require.True(t, w.mem.Lose(fragment.ChainKey(last, 5)), "for there to be a gap")

	p, err = w.life(1000).Start(ctx)
	require.NoError(t, err)
	fill(t, p, "orders", 3)
	var saved bytes.Buffer
	require.NoError(t, p.Node.SaveSnapshot(ctx, &saved))
	w.saved = saved.Bytes()
	fill(t, p, "bills", 2)
	require.NoError(t, p.Stop())

	// A recovery leaves an incarnation, and a snapshot of raft's.
	r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: w.bucket(), DataDir: w.dir})
	require.NoError(t, err)
	_, err = r.Run(ctx)
	require.NoError(t, err)
	require.NoError(t, r.Close())

	p, err = w.life(1000).Start(ctx)
	require.NoError(t, err)
	fill(t, p, "orders", 3)
	fill(t, p, "late", 3)
	require.NoError(t, p.Stop())
	return w
}

// collect returns a copy of the world after a whole cycle of garbage collection.
func (w world) collect(t *testing.T, dir string) world {
	w = w.copied(t, dir)
	p, err := w.life(1000).Start(t.Context())
	require.NoError(t, err)
	_, err = p.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
	require.NoError(t, err)
	require.NoError(t, p.Stop())
	w.collected = true
	return w
}

// fill appends n batches to a log, each in a fragment of its own.
func fill(t *testing.T, p *testcluster.Proc, name string, n int, o ...wpd.WriterOption) {
	t.Helper()
	log, err := testcluster.OpenLog(t.Context(), p.Client(), name)
	require.NoError(t, err)
	w, err := log.Writer(t.Context(), o...)
	require.NoError(t, err)
	for i := range n {
		batch := []wpd.Entry{{Data: fmt.Appendf(nil, "%s: item %d, item %d, item %d", name, i, i, i)}}
		if i%3 == 0 {
			batch = append(batch, wpd.Entry{Headers: []wpd.Header{{Key: "n", Value: fmt.Append(nil, i)}}, Data: []byte{byte(i)}})
		}
		_, err := w.AppendBatch(t.Context(), batch)
		require.NoError(t, err)
		time.Sleep(2 * time.Second) // for cuts and merges
	}
	require.NoError(t, w.Close())
}

// specimen is one thing that is stored.
type specimen struct {
	kind string
	key  string // in the bucket; empty: it is elsewhere
	file string // in the data directory; empty: it is elsewhere
	body []byte
}

func (s specimen) String() string { return s.kind + " " + s.key + s.file }

// put puts other bytes in its place.
func (s specimen) put(t *testing.T, w *world, body []byte) {
	t.Helper()
	switch {
	case s.key != "":
		w.mem.Put(s.key, body)
	case s.file != "":
		require.NoError(t, os.WriteFile(filepath.Join(w.dir, s.file), body, 0o600))
	default:
		w.saved = body
	}
}

// specimens returns one of each kind in the bucket, the largest (of checkpoints the newest),
// and what is in the data directory. Of a collected world it returns only the kinds that
// collection adds. None that there must be is missing.
func (w world) specimens(t *testing.T) (all []specimen) {
	t.Helper()
	largest := make(map[string]specimen)
	for _, key := range w.mem.Keys("") {
		body, _ := w.mem.Object(key)
		s := specimen{kind: kindOf(t, key, body), key: key, body: body}
		if have, ok := largest[s.kind]; !ok || len(body) > len(have.body) || strings.HasPrefix(key, "checkpoint") {
			largest[s.kind] = s
		}
	}
	kinds := []string{"fragment", "fragment with a sum", "opening", "seal", "gap", "index", "merged index", "cluster.json", "nodes", "incarnations"}
	ofCollection := []string{"pack", "compacted index", "checkpoints", "checkpoint-parts"}
	for kind := range largest {
		require.Contains(t, slices.Concat(kinds, ofCollection), kind, "there is more in a bucket")
	}
	if w.collected {
		kinds = ofCollection
	}
	for _, kind := range kinds {
		s, ok := largest[kind]
		require.True(t, ok, "there is no %s", kind)
		all = append(all, s)
	}
	if w.collected {
		return all
	}
	all = append(all, specimen{kind: "saved metadata", body: w.saved})
	return append(all, w.files(t)...)
}

func kindOf(t *testing.T, key string, body []byte) string {
	t.Helper()
	dir, _, _ := strings.Cut(key, "/")
	if dir != "chains" && dir != "index" && dir != "packs" {
		return dir
	}
	f, err := fragment.Decode(body)
	require.NoError(t, err, key)
	switch x := f.Directory.Index; {
	case f.Head.Kind == fragment.KindFragment && x != nil:
		return "fragment with a sum"
	case f.Head.Kind == fragment.KindIndex && x.Compacted:
		return "compacted index"
	case f.Head.Kind == fragment.KindIndex && x.To-x.From > 40:
		return "merged index"
	}
	return f.Head.Kind.String()
}

// files are those of the data directory.
func (w world) files(t *testing.T) (all []specimen) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(w.dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := os.ReadFile(path)
		name, _ := filepath.Rel(w.dir, path)
		all = append(all, specimen{kind: "file", file: name, body: body})
		return err
	}))
	for _, name := range []string{"VERSION", "LOCK", "raft.db", "meta.json", "state.bin"} {
		require.True(t, slices.ContainsFunc(all, func(s specimen) bool { return filepath.Base(s.file) == name }), "there is no %s", name)
	}
	return all
}

func newRand(seed uint64, what string) *rand.Rand {
	sum := uint64(0)
	for _, c := range what {
		sum = sum*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(seed, sum))
}
