package offline_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/offline"
)

// allOf returns all that a view of a bucket says: its logs, their entries and every loss.
func (w *managed) allOf(b *offline.Bucket) []string {
	all := b.LostObjects()
	for _, l := range b.Logs() {
		all = append(all, fmt.Sprintf("%+v, stable %d, lost at its end %v", l.Info(), l.Stable(), l.LostAtEnd()))
		for e, err := range b.Read(w.t.Context(), l, offline.ReadOptions{}) {
			all = append(all, fmt.Sprint(e.LSN, string(e.Data), err))
		}
	}
	return all
}

func (w *managed) requireSameAsScan(why string) {
	w.t.Helper()
	scanned, err := offline.OpenByScan(w.t.Context(), w.store)
	require.NoError(w.t, err, why)
	require.Equal(w.t, w.allOf(scanned), w.allOf(w.bucket()), why)
}

func TestSummariesSayWhatDirectoriesSay(t *testing.T) {
	for _, withCheckpoint := range []bool{false, true} {
		healthy := newManaged(t)
		a, rare := healthy.log("a"), healthy.log("rare")
		healthy.cut(20, a, rare)
		healthy.log("empty")
		late := healthy.log("late")
		healthy.cut(50, a)
		healthy.write(10, a, late)
		healthy.end()
		if withCheckpoint {
			healthy.checkpoint()
		}
		healthy.open()
		healthy.move(a)
		healthy.cut(12, a)
		healthy.write(1, healthy.log("new"))
		healthy.write(55, a)
		healthy.requireSameAsScan("intact")

		check := func(key string, damage func(w *managed)) {
			copied := *healthy.world
			copied.mem = healthy.mem.Clone()
			copied.useMem()
			w := &managed{world: &copied}
			damage(w)
			w.requireSameAsScan(key)
		}
		keys := healthy.mem.Keys(fragment.ChainsPrefix())
		sampled := []string{key(1, 1), key(1, 2), key(1, 23), key(1, 64), key(2, 64), key(2, 65)}
		for i := 0; i < len(keys); i += testenv.Pick(testenv.Scale(69, 23), 5) {
			sampled = append(sampled, keys[i])
		}
		for _, key := range slices.Concat(sampled, healthy.mem.Keys("index/")) {
			check(key, func(w *managed) { w.remove(key) })
			check(key, func(w *managed) { w.flip(key, 20) })
			check(key, func(w *managed) { w.truncate(key, fragment.HeadLen) })
		}
	}
}

// A writer that has lost its chain can still store the fragment with the next sum.
func TestSumBeyondASealIsNotUsed(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.write(63, a)
	seal := fragment.Encode(fragment.Head{Kind: fragment.KindSeal, Epoch: 1, N: 63, Cluster: w.cluster},
		&fragment.Directory{Seal: &fragment.Seal{Node: node, Boot: 1}})
	w.mem.Put(key(1, 63), bytes.Join(seal.Parts, nil))
	body, _ := w.mem.Object(key(1, 64))
	sum, err := fragment.Decode(body)
	require.NoError(t, err)
	require.NotNil(t, sum.Directory.Index)
	sum.Head.Durable = 62
	late := fragment.Encode(sum.Head, &fragment.Directory{Index: sum.Directory.Index})
	w.mem.Put(key(1, 64), bytes.Join(late.Parts, nil))
	w.requireReads(a, "[1, 123)")
}

func TestForkWhoseFirstAttachmentIsEmpty(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.write(5, a)
	fork := &fragment.Fork{
		At: 11, Ancestors: []fragment.Ancestor{{Log: a.id, Name: "a"}},
		Shared: []fragment.SharedExtent{{Log: a.id, Epoch: 1, Attachment: a.attachment, First: 1, End: 11}},
	}
	w.attachments++
	_, err := w.cw.Note(&fragment.Attached{Log: 2, Attachment: w.attachments, Name: "fork", First: 11, Trim: 1, Fork: fork},
		fragment.LogState{Log: 2, Attachment: w.attachments, End: 11})
	require.NoError(t, err)
	w.write(5, a)
	w.logs[2] = &model{id: 2, name: "fork", entries: slices.Clone(a.entries[:10]), where: map[fragment.LSN]string{}}
	w.write(5, w.attach(w.cw, 2, "fork"))
	w.seal(w.cw)
	w.requireSameAsScan("fork")
	w.requireReads(w.logs[2], "[1, 21)")
}

// An index that is stored in parts has the transactions in other parts than the rows.
func TestSplitIndexKeepsTransactions(t *testing.T) {
	limits := indexstore.Limits
	indexstore.Limits.Whole = 1
	t.Cleanup(func() { indexstore.Limits = limits })
	w := newManaged(t)
	a := w.log("a")
	w.write(10, a)
	var txns *fragment.TxnState
	txns = txns.Begin(fragment.OpenTxn{First: 19, Producer: 1})
	_, err := w.cw.Note(nil, fragment.LogState{Log: a.id, Attachment: a.attachment, End: a.end(), Time: a.time, Txns: txns})
	require.NoError(t, err)
	w.flush(w.cw)
	w.must(fsm.NewDetach(a.id, a.attachment, a.end()))
	for _, stage := range stages {
		stage.reach(w)
		l, err := w.bucket().Find("a")
		require.NoError(t, err)
		require.EqualValues(t, 19, l.Stable(), stage.name)
	}
	stored, err := indexstore.Open(t.Context(), w.store, w.meta(1).Cuts[0].Index)
	require.NoError(t, err)
	require.NotNil(t, stored.Root)
}
