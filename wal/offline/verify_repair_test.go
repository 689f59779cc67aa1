package offline_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

func (w *managed) reportOf(e fragment.Epoch) *offline.Report {
	w.t.Helper()
	r, err := offline.Verify(w.t.Context(), w.store, offline.VerifyOptions{Chain: e})
	require.NoError(w.t, err)
	return r
}

// accept does what wpd cluster accept-loss does.
func (w *managed) accept(e fragment.Epoch) {
	w.t.Helper()
	objects, entries := w.reportOf(e).Losses()
	w.must(fsm.NewAcceptLoss(e, objects, entries))
	w.checkpoint()
}

// Whatever single object is lost, the report has a step. A copy or an acceptance ends the problem, and a recovery
// is advised only if no entry is gone with the object.
func TestEveryLossHasAStep(t *testing.T) {
	damages := map[string]func(w *managed, key string){
		"missing":  func(w *managed, key string) { w.remove(key) },
		"footer":   func(w *managed, key string) { w.flip(key, -10) },
		"no bytes": func(w *managed, key string) { w.mem.Put(key, nil) },
	}
	healthy, a, _, _ := history(t)
	healthy.trim(a, 4)
	healthy.cycle()
	met := make(map[offline.Repair]bool)
	for name, damage := range damages {
		for _, key := range healthy.mem.Keys("") {
			w := healthy.clone()
			damage(w, key)
			r := w.report()
			if r.OK() { // garbage, or the end of the open chain
				require.Nil(t, r.Next)
				continue
			}
			what := fmt.Sprintf("%s: %s: %v", name, key, r.Problems)
			met[r.Next.Repair] = true
			switch p := r.Problems[0]; r.Next.Repair {
			case offline.RepairCopy:
				require.Len(t, r.Next.Copies, 1, what)
				w.copy(r.Next.Copies[0].From.Key, r.Next.Copies[0].To.Key)
				require.Empty(t, w.report().Problems, what)
			case offline.RepairAccept:
				require.Equal(t, []string{"cluster", "accept-loss", fmt.Sprint(uint64(p.Chain))}, r.Next.Args, what)
				w.accept(p.Chain)
				after := w.report()
				require.Empty(t, after.Problems, what)
				require.Equal(t, r.ProblemsTotal, after.AcceptedTotal, what)
				require.Equal(t, r.Lost, after.AcceptedLost, what)
				require.Zero(t, after.Lost, what)
			case offline.RepairCheckpoint:
				require.True(t, strings.HasPrefix(key, "checkpoint"), what)
			default:
				require.Equal(t, []string{"cluster", "recover"}, r.Next.Args, what)
				require.Zero(t, r.Lost, what)
			}
		}
	}
	require.Len(t, met, 4)
}

// clone returns a world with a copy of the bucket and of the metadata. It cannot write entries.
func (w *managed) clone() *managed {
	copied := *w.world
	copied.mem = w.mem.Clone()
	copied.useMem()
	var snapshot strings.Builder
	require.NoError(w.t, w.state.Snapshot(&snapshot))
	state, err := fsm.Restore(strings.NewReader(snapshot.String()), nil)
	require.NoError(w.t, err)
	return &managed{world: &copied, state: state}
}

func TestAcceptedLossIsANote(t *testing.T) {
	w, a, _, large := history(t)
	w.cycle()
	pack := packOf(t, w.meta(2).Cuts[0])
	w.flip(pack, fragment.HeadLen+110)
	w.remove(large)
	require.Equal(t, []string{"missing " + large + " log 1 [11, 13)", "corrupt " + pack + " log 1 [23, 25)"}, w.verify())
	require.Equal(t, []offline.Problem{w.report().Problems[1]}, w.reportOf(2).Problems)

	w.accept(2)
	r := w.report()
	require.Contains(t, notes(r), "accepted "+pack+" log 1 [23, 25)")
	require.Equal(t, []string{"cluster", "accept-loss", "1"}, r.Next.Args)
	w.accept(1)
	require.Empty(t, w.verify())

	w.trim(a, 14)
	w.checkpoint()
	require.Empty(t, w.verify(), "the object stays accepted once its entries are trimmed")
	w.remove(pack)
	require.Equal(t, []string{"missing " + pack + " log 1 [23, 31)"}, w.verify(), "more of an accepted object is lost")
}

func TestStepsGiveUpNoCopyEarly(t *testing.T) {
	w, _, _, large := history(t)
	w.must(fsm.NewRecordBackup(fsm.LastBackup{Time: 1, Target: "s3://copy", Incarnation: 1}, 1))
	w.cycle()
	twins := copiesOf(t, w.meta(2).Cuts[0])
	opening, _ := w.mem.Object(key(2, 0))
	w.remove(large, twins[1], key(2, 0))
	next := func() *offline.Step {
		r, err := offline.Verify(t.Context(), w.store, offline.VerifyOptions{Keep: 2, URL: "mem://own"})
		require.NoError(t, err)
		return r.Next
	}
	require.Equal(t, []offline.Copy{{
		From: offline.Location{Bucket: "mem://own", Key: twins[0]},
		To:   offline.Location{Bucket: "mem://own", Key: twins[1]},
	}}, next().Copies)
	w.copy(twins[0], twins[1])
	require.Equal(t, []string{"cluster", "recover"}, next().Args)
	w.mem.Put(key(2, 0), opening)
	require.Equal(t, []string{"verify", "--backup", "s3://copy"}, next().Args)
}

func TestEntriesInOtherObjectsAreNotGivenUp(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.write(5, a)
	w.end()
	w.compact()
	w.checkpoint()
	w.remove(packOf(t, w.meta(1).Cuts[0]), a.where[5])
	r := w.reportOf(1)
	require.Equal(t, []offline.Intact{
		{Log: a.id, Name: "a", From: 1, To: 5, In: offline.Location{Key: a.where[1]}, Objects: 2},
		{Log: a.id, Name: "a", From: 7, To: 11, In: offline.Location{Key: a.where[7]}, Objects: 2},
	}, r.Intact)
	require.Equal(t, []string{"cluster", "recover"}, r.Next.Args)
	objects, entries := r.Losses()
	require.Empty(t, objects)
	require.Empty(t, entries)
}

func TestFragmentBehindTheSealIsNoCopy(t *testing.T) {
	w := newWorld(t)
	c := w.chain(1)
	m := w.attach(c, 1, "a")
	for range 6 {
		w.fragment(c, 2, m)
	}
	w.fragment(c, 2, m)
	late, _ := w.mem.Object(key(1, 8))
	for n := uint64(6); n <= 8; n++ {
		w.mem.Lose(key(1, n))
	}
	w.sealAs(c.Chain(), 6)
	w.mem.Put(key(1, 8), late)
	r := w.report()
	require.Equal(t, offline.KindGap, r.Problems[0].Kind)
	require.Empty(t, r.Intact)
	require.Equal(t, offline.RepairAccept, r.Next.Repair)
}

func TestEarlierVersionsComeBeforeAnAcceptanceOrARecovery(t *testing.T) {
	healthy, _, _, _ := history(t)
	healthy.cycle()
	pack := packOf(t, healthy.meta(2).Cuts[0])
	for lost, repair := range map[string]offline.Repair{pack: offline.RepairAccept, key(2, 0): offline.RepairRecover} {
		w := healthy.clone()
		w.remove(lost)
		for url, hasVersions := range map[string]bool{"s3://b?prefix=p/": true, "gs://b": true, "azblob://b": true, "file:///b": false} {
			r, err := offline.Verify(t.Context(), w.store, offline.VerifyOptions{URL: url})
			require.NoError(t, err)
			require.Equal(t, repair, r.Next.Repair)
			require.Equal(t, hasVersions, strings.HasPrefix(r.Next.Text, "First look for the store's earlier versions"), r.Next.Text)
			var want []offline.Location
			if hasVersions {
				want = []offline.Location{{Bucket: url, Key: lost}}
			}
			require.Equal(t, want, r.Next.EarlierVersions)
		}
	}
}
