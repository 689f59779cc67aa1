package adopt

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/visibility"
)

var clusterID = fragment.ClusterID{1}

// world is the cluster that a test recovers: a real state machine, and real writers on a bucket in memory.
// Each attach record and each entry gets a fragment of its own.
type world struct {
	t      *testing.T
	mem    *blobtest.Mem
	faults *blobtest.Faults
	bucket *blobstore.Bucket

	live    *fsm.State // is lost with the cluster
	base    *fsm.State // survives; it has only the cluster's id until save
	writers map[fragment.Epoch]*segment.Writer
	written map[fragment.LogID]fragment.LSN // the number of each log's entries
}

// inWorld runs a test on fake time.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{
			t: t, mem: blobtest.NewMem(), live: newState(t, fsm.FeatureLevel), base: newState(t, 1),
			writers: make(map[fragment.Epoch]*segment.Writer), written: make(map[fragment.LogID]fragment.LSN),
		}
		w.faults = blobtest.NewFaults(w.mem)
		w.bucket = blobstore.New(w.faults, blobstore.Options{HedgePercent: -1})
		w.mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version": 1, "cluster": %q}`, clusterID))
		test(t, w)
	})
}

func newState(t *testing.T, level uint64) *fsm.State {
	s := fsm.New()
	apply(t, s, fsm.NewInitCluster(clusterID, level))
	return s
}

func apply(t *testing.T, s *fsm.State, c *fsmpb.Command) fsm.Result {
	t.Helper()
	r, err := s.Apply(s.AppliedIndex()+1, c)
	require.NoError(t, err)
	require.NoError(t, r.Err)
	return r
}

func node(name string) fsm.Node {
	return fsm.Node{Identity: name, Name: name, Boot: 1, Feature: fsm.FeatureLevel}
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

func (w *world) must(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	return apply(w.t, w.live, c)
}

// save makes the present metadata the base of the recovery.
func (w *world) save() {
	var err error
	w.base, err = clone(w.live)
	require.NoError(w.t, err)
}

// openChain opens a chain of a node.
func (w *world) openChain(name string) fragment.Epoch {
	w.must(fsm.NewRegisterBoot(node(name)))
	e := w.must(fsm.NewGrantChain(name, 1, fsm.Grant{Window: 4})).Epoch
	c, _ := w.live.Chain(e)
	writer, err := segment.Create(w.t.Context(), w.bucket, chainmeta.Chain(clusterID, c), segment.Options{
		Commit: func(context.Context, fragment.Cut) error { return nil }, // cut commits it
		CutAge: 1000 * time.Hour,
	})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { require.NoError(w.t, writer.Close(context.Background())) })
	w.writers[e] = writer
	return e
}

func (w *world) cut(e fragment.Epoch) {
	require.NoError(w.t, w.writers[e].CutNow(w.t.Context()))
	cuts := w.writers[e].Cuts()
	last := cuts[len(cuts)-1]
	w.must(fsm.NewAddCut(e, last))
}

// seal ends a chain before the recovery.
func (w *world) seal(e fragment.Epoch) {
	c, _ := w.live.Chain(e)
	w.must(fsm.NewBeginSeal(e, 0, c.Node))
	w.must(fsm.NewSeal(e, w.sealInBucket(e, c.Cuts)))
}

func (w *world) sealInBucket(e fragment.Epoch, cuts []fragment.Cut) fsm.Seal {
	chain := w.writers[e].Chain()
	sealed, err := segment.Seal(w.t.Context(), w.bucket, segment.SealRequest{Chain: chain, Cuts: slices.Clone(cuts), Sealer: chain})
	require.NoError(w.t, err)
	return fsm.Seal{At: sealed.At, Index: sealed.Index}
}

func (w *world) create(name string, c fsm.LogConfig) fragment.LogID {
	c.EntryBytesMax = 1000
	return w.must(fsm.NewCreateLog(name, c, now())).Log.ID
}

// logOn creates a log with the default settings, and appends entries on a chain.
func (w *world) logOn(e fragment.Epoch, name string, entries int) fragment.LogID {
	id := w.create(name, fsm.LogConfig{})
	w.attach(id, e, entries)
	return id
}

// attach attaches a log to a chain, and appends entries there.
func (w *world) attach(id fragment.LogID, e fragment.Epoch, entries int) {
	l, _ := w.live.Log(id)
	previous, _ := l.Last()
	first := w.written[id] + 1
	l = w.must(fsm.NewAttach(id, e, first, previous.Attachment, false)).Log
	record := &fragment.Attached{
		Log: id, Attachment: l.Attachment, Name: l.Name, EntryBytesMax: l.Config.EntryBytesMax, Attributes: l.Config.Attributes,
		Generation: l.Generation, Term64: l.Term64, First: first, Trim: l.Start(),
	}
	if previous.Attachment == 0 {
		record.Fork = visibility.ListedFork(l.Fork)
	}
	if l.Config.Topic.ID != 0 {
		record.Topic = &l.Config.Topic
	}
	if l.Config.Compaction.Enabled {
		record.Cleaning = &fragment.Cleaning{Settings: l.Config.Compaction}
	}
	w.note(id, record, nil)
	w.append(id, entries)
}

// note writes a log's state, with an attach record or its transactions.
func (w *world) note(id fragment.LogID, record *fragment.Attached, txns *fragment.TxnState) {
	x := w.lastExtent(id)
	_, err := w.writers[x.Epoch].Note(record, fragment.LogState{Log: id, Attachment: x.Attachment, End: w.written[id] + 1, Txns: txns})
	require.NoError(w.t, err)
	require.NoError(w.t, w.writers[x.Epoch].Flush(w.t.Context()))
}

func (w *world) detach(id fragment.LogID) {
	w.must(fsm.NewDetach(id, w.lastExtent(id).Attachment, w.written[id]+1))
}

func (w *world) lastExtent(id fragment.LogID) fsm.Extent {
	l, _ := w.live.Log(id)
	x, _ := l.Last()
	return x
}

// append adds entries whose data are the log's id and their LSN, such as "1/3".
func (w *world) append(id fragment.LogID, entries int) {
	x := w.lastExtent(id)
	writer := w.writers[x.Epoch]
	l, _ := w.live.Log(id)
	for range entries {
		w.written[id]++
		lsn := w.written[id]
		var b fragment.BatchBuilder
		require.NoError(w.t, b.Add(nil, fmt.Appendf(nil, "%d/%d", id, lsn)))
		batch := b.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(lsn), LowestSeq: uint64(lsn), Generation: l.Generation})
		batch.Stamp(fragment.Stamp{Log: id, Attachment: x.Attachment, Epoch: x.Epoch, From: lsn, Time: now()})
		require.NoError(w.t, writer.Reserve(w.t.Context(), fairqueue.Flow{}, batch.Len()))
		_, err := writer.Append(segment.Write{State: fragment.LogState{Log: id, Attachment: batch.Attachment()}, Batches: []fragment.Batch{batch}, Done: unwatched{}})
		require.NoError(w.t, err)
		require.NoError(w.t, writer.Flush(w.t.Context()))
	}
}

// unwatched is the waiter of a batch whose outcome Flush reports.
type unwatched struct{}

func (unwatched) Settled(error) {}

// preview returns the input of a preview, with what the bucket holds of the chains that the base does not know as sealed.
func (w *world) preview() Input {
	ctx := w.t.Context()
	finder, err := offline.NewFinder(ctx, w.bucket, offline.Options{})
	require.NoError(w.t, err)
	finder.SetBase(w.base)
	epochs, err := finder.Epochs(ctx)
	require.NoError(w.t, err)
	epochs = slices.DeleteFunc(epochs, func(e fragment.Epoch) bool {
		c, known := w.base.Chain(e)
		return known && c.State == fsm.ChainSealed
	})
	found := Found{Cuts: make(map[fragment.Epoch][]fragment.Cut)}
	found.Chains, err = finder.Find(ctx, epochs)
	require.NoError(w.t, err)
	for _, e := range epochs {
		c, _ := w.live.Chain(e)
		found.Cuts[e] = c.Cuts
		if known, ok := w.base.Chain(e); ok {
			found.Cuts[e] = c.Cuts[len(known.Cuts):]
		}
	}
	return Input{Bucket: w.bucket, Cluster: clusterID, Found: found, Base: w.base, Incarnation: 2, Node: node("new"), Preview: true}
}

// input seals the found chains in the bucket, and returns the input of the recovery.
func (w *world) input() Input {
	in := w.preview()
	in.Preview = false
	in.Found.Seals = make(map[fragment.Epoch]fsm.Seal)
	for _, x := range in.Found.Chains {
		c, _ := w.live.Chain(x.Epoch)
		in.Found.Seals[x.Epoch] = w.sealInBucket(x.Epoch, c.Cuts)
	}
	return in
}

// recovered is the result of Run.
type recovered struct {
	*Report
	t     *testing.T
	state *fsm.State
	// entries has the data that a positions.Lister can read of each log of the lost cluster, by name.
	entries map[string][]string
}

func (w *world) run(in Input) *recovered {
	w.t.Helper()
	r := &recovered{t: w.t, entries: make(map[string][]string)}
	in.Positions = append(in.Positions, func(ctx context.Context, logs positions.Offline) ([]positions.Position, error) {
		for was := range w.live.Logs("") {
			l, ok := logs.LogByName(was.Name)
			if !ok {
				continue
			}
			for entry, err := range logs.Read(ctx, l, 1) {
				if err != nil {
					return nil, err
				}
				r.entries[l.Name] = append(r.entries[l.Name], string(entry.Data))
			}
		}
		return nil, nil
	})
	var err error
	r.state, r.Report, err = Run(w.t.Context(), in)
	require.NoError(w.t, err)
	require.NoError(w.t, r.state.Check())
	return r
}

func (w *world) recover() *recovered {
	w.t.Helper()
	return w.run(w.input())
}

func (r *recovered) log(name string) *fsm.Log {
	r.t.Helper()
	l, ok := r.state.LogByName(name)
	require.True(r.t, ok, "there is no log %s", name)
	return l
}

func (r *recovered) logNames() (names []string) {
	for l := range r.state.Logs("") {
		names = append(names, l.Name)
	}
	return names
}
