package offline_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// managed is a world with metadata, a compactor and a collector.
type managed struct {
	*world
	state *fsm.State
	cw    *segment.Writer // of the present chain
	apart bool            // refuse the jobs that join compacted cuts
}

var errApart = errors.New("the test keeps compacted cuts apart")

// newManaged returns a world whose chain 1 is open.
func newManaged(t *testing.T) *managed {
	w := &managed{world: newWorld(t), state: fsm.New()}
	w.must(fsm.NewInitCluster(w.cluster, fsm.FeatureLevel))
	w.open()
	return w
}

func (w *managed) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if b := c.GetBeginCompaction(); w.apart && b.GetFrom() == 1 && w.meta(1).Cuts[0].Compacted() {
		return fsm.Result{}, errApart
	}
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	return r, errors.Join(err, r.Err)
}

func (w *managed) View(f func(*fsm.State)) { f(w.state) }

func (w *managed) Confirm(context.Context) error { return nil }

func (w *managed) must(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.Propose(w.t.Context(), c)
	require.NoError(w.t, err)
	return r
}

// open begins the next chain.
func (w *managed) open() {
	c := w.identity(w.state.HighestEpoch() + 1)
	w.must(fsm.NewRegisterBoot(fsm.Node{Identity: node, Name: "n1", Boot: c.Boot, Nonce: c.Nonce, Feature: fsm.FeatureLevel}))
	w.must(fsm.NewGrantChain(node, c.Boot, fsm.Grant{Window: uint32(c.Window)}))
	w.cw = w.chain(c.Epoch)
}

// create creates a log without attaching it.
func (w *managed) create(name string) fragment.LogID {
	return w.must(fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}, 1)).Log.ID
}

// log creates a log on the present chain.
func (w *managed) log(name string) *model { return w.move(&model{id: w.create(name), name: name}) }

// move attaches a log to the present chain.
func (w *managed) move(m *model) *model {
	w.must(fsm.NewAttach(m.id, w.cw.Chain().Epoch, m.end(), m.attachment, false))
	return w.attach(w.cw, m.id, m.name)
}

func (m *model) end() fragment.LSN { return fragment.LSN(len(m.entries) + 1) }

// write adds n fragments, each with two entries of each log.
func (w *managed) write(n int, logs ...*model) {
	for range n {
		w.fragment(w.cw, 2, logs...)
	}
}

// cut writes n fragments, and commits a cut behind them.
func (w *managed) cut(n int, logs ...*model) {
	w.write(n, logs...)
	require.NoError(w.t, w.cw.CutNow(w.t.Context()))
	c := w.cuts[len(w.cuts)-1]
	w.must(fsm.NewAddCut(w.cw.Chain().Epoch, c))
}

// large adds a fragment that compaction keeps, with one batch of two entries, and returns its key.
func (w *managed) large(m *model) string {
	w.flush(w.cw)
	m.padding = 600 << 10
	w.fragment(w.cw, 2, m)
	m.padding = 0
	return m.where[m.end()-1]
}

func (w *managed) end() {
	e, s := w.cw.Chain().Epoch, w.seal(w.cw)
	w.must(fsm.NewBeginSeal(e, 0, node))
	w.must(fsm.NewSeal(e, fsm.Seal{At: s.At, Index: s.Index}))
}

func (w *managed) trim(m *model, before fragment.LSN) { w.must(fsm.NewTrim(m.id, before, m.end())) }

func (w *managed) meta(e fragment.Epoch) *fsm.Chain {
	c, ok := w.state.Chain(e)
	require.True(w.t, ok)
	return c
}

func (w *managed) compact() {
	w.must(fsm.NewRetireChains(w.state.Retirable()))
	for e := range w.state.HighestEpoch() {
		require.NoError(w.t, w.compactChain(e+1))
	}
}

func (w *managed) compactChain(e fragment.Epoch) error {
	_, err := compaction.New(compaction.Config{Store: w.store, Meta: w}).Chain(w.t.Context(), e, true)
	return err
}

func (w *managed) checkpoint() checkpoint.ID {
	w.must(fsm.NewBeginCollection())
	id, err := checkpoint.Write(w.t.Context(), w.store, w.state)
	require.NoError(w.t, err)
	return id
}

// collect writes two checkpoints, deletes all garbage, and returns the newer checkpoint.
func (w *managed) collect() checkpoint.ID {
	point, err := checkpoint.Read(w.t.Context(), w.store, w.checkpoint(), nil)
	require.NoError(w.t, err)
	newest := w.checkpoint()
	r, err := collect.Sweep(w.t.Context(), w.store, point, func(context.Context) error { return nil })
	require.NoError(w.t, err)
	require.NotZero(w.t, r.Objects)
	w.must(fsm.NewCollected(point.AppliedIndex(), 1, r.Objects, r.Bytes))
	return newest
}

func (w *managed) cycle() checkpoint.ID {
	w.compact()
	return w.collect()
}

// remove deletes objects that must be there.
func (w *managed) remove(keys ...string) {
	require.NotEmpty(w.t, keys)
	for _, key := range keys {
		require.True(w.t, w.mem.Lose(key), key)
	}
}

// flip changes one byte of an object; a negative offset counts from its end.
func (w *managed) flip(key string, at int) {
	b, ok := w.mem.Object(key)
	require.True(w.t, ok, key)
	b = slices.Clone(b)
	b[(at+len(b))%len(b)] ^= 0x10
	w.mem.Put(key, b)
}

// forgeEnd puts a well-formed seal or gap at a collected key, as a slow sealer would.
func (w *managed) forgeEnd(kind fragment.Kind, e fragment.Epoch, n uint64) {
	require.NotContains(w.t, w.mem.Keys(fragment.ChainPrefix(e)), fragment.ChainKey(e, n))
	o := fragment.Encode(fragment.Head{Kind: kind, Epoch: e, N: n, Cluster: w.cluster, Nonce: w.identity(1).Nonce},
		&fragment.Directory{Seal: &fragment.Seal{Node: node, Boot: 1}})
	w.mem.Put(fragment.ChainKey(e, n), bytes.Join(o.Parts, nil))
}

// packOf returns the key of the only pack of a compacted cut.
func packOf(t *testing.T, cut fragment.Cut) string {
	e, id, err := fragment.ParsePackKey(cut.Index.Key)
	require.NoError(t, err)
	return fragment.PackKey(e, id.Job, 1)
}

func copiesOf(t *testing.T, cut fragment.Cut) []string {
	e, id, err := fragment.ParsePackKey(cut.Index.Key)
	require.NoError(t, err)
	keys := fragment.CompactedIndexKeys(e, id.Job)
	return keys[:]
}

func (w *managed) bucket() *offline.Bucket {
	w.t.Helper()
	b, err := offline.Open(w.t.Context(), w.store, offline.Options{})
	require.NoError(w.t, err)
	return b
}

// ranges reads a log, compares each entry with the model, and returns what came, such as
// "[1, 5) lost [5, 9)". Any other error ends it.
func (w *managed) ranges(b *offline.Bucket, m *model, o offline.ReadOptions) (text string, err error) {
	w.t.Helper()
	l, err := b.Find(fmt.Sprint("@", m.id))
	require.NoError(w.t, err)
	type run struct {
		what     string
		from, to fragment.LSN
	}
	var runs []run
	for e, failed := range b.Read(w.t.Context(), l, o) {
		next := run{"", e.LSN, e.LSN + 1}
		if lost, ok := errors.AsType[*api.DataLossError](failed); ok {
			next = run{"lost ", lost.From, lost.To}
		} else if err = failed; err != nil {
			break
		} else {
			require.Equal(w.t, m.entries[e.LSN-1], string(bytes.TrimRight(e.Data, "\x00")))
		}
		if k := len(runs) - 1; k >= 0 && runs[k].what == next.what && runs[k].to == next.from {
			runs[k].to = next.to
		} else {
			runs = append(runs, next)
		}
	}
	for _, r := range runs {
		text += fmt.Sprintf(" %s[%d, %d)", r.what, r.from, r.to)
	}
	return text[min(len(text), 1):], err
}

func (w *managed) requireReads(m *model, want string) {
	w.t.Helper()
	got, err := w.ranges(w.bucket(), m, offline.ReadOptions{})
	require.NoError(w.t, err)
	require.Equal(w.t, want, got, "log %s", m.name)
}

// requireWhole requires a report without problems, whose only notes are on open chains.
func requireWhole(t *testing.T, r *offline.Report) {
	t.Helper()
	require.Empty(t, r.Problems)
	for _, n := range r.Notes {
		require.Equal(t, offline.NoteOpen, n.Kind, n)
	}
}
