package fragment

import (
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// RawSteps yields the count and the distance of each step.
func RawSteps(s Steps) iter.Seq2[LSN, uint64] {
	return func(yield func(LSN, uint64) bool) {
		for c := newCursor([]byte(s), 0); len(c.b) > 0 && yield(c.step()); {
		}
	}
}

func stampedAt(t testing.TB, log LogID, from LSN, count int) Batch {
	b := makeBatch(t, BatchMeta{}, make([]item, count)...)
	b.Stamp(Stamp{Log: log, Attachment: 11, Epoch: 0x2a, From: from, Time: 2000})
	return b
}

func goldenSteps(t testing.TB) Frozen {
	var pack PackBuilder
	pack.Add(1, stampedAt(t, 1, 1, 1), 0, Origin{1, 2})
	pack.Add(1, stampedAt(t, 1, 2, 1), 0, Origin{3, 3})
	pack.Add(1, stampedAt(t, 1, 3, 2), 0, Origin{4, 4})
	pack.Add(1, stampedAt(t, 1, 5, 1), 0, Origin{4, 4})
	pack.Add(1, stampedAt(t, 1, 6, 1), 0, Origin{300, 300})
	pack.Add(2, stampedAt(t, 2, 1, 1), 0, Origin{7, 7})
	return pack.Freeze(goldenHead(KindPack, 1).Cluster, 0x2a, Job{Incarnation: 1, Index: 77}, 1)
}

func goldenOrigins(testing.TB) Frozen {
	job := Job{Incarnation: 1, Index: 77}
	x := &Index{From: 2, To: 400, Compacted: true, Objects: []IndexObject{{ID: ObjectID{N: 301}, Bytes: 500}, {ID: ObjectID{Job: job, N: 1}, Bytes: 900}}}
	x.Logs = []IndexLog{{1, 11, []Row{
		{Job: job, N: 1, Offset: 112, Length: 200, First: 9, Count: 1},
		{Job: job, N: 1, Offset: 312, Length: 500, First: 10, Count: 5, Origin: Origin{5, 300}},
		{N: 301, Offset: 112, Length: 500, First: 15, Count: 1},
		{Job: job, N: 1, Offset: 812, Length: 200, First: 16, Count: 1, Origin: Origin{399, 399}},
	}}}
	x.Dropped = []Dropped{{1, 11, Span{1, 7, Origin{2, 3}}}, {1, 11, Span{7, 9, Origin{4, 4}}}, {900, 910, Span{1 << 33, 1<<33 + 1, Origin{2, 2}}}}
	return Frozen{Object: Encode(goldenHead(KindIndex, 400), &Directory{Index: x})}
}

func TestStepsTellTheFragmentOfEachBatch(t *testing.T) {
	r := NewRand(t)
	for range 50 {
		var pack PackBuilder
		var want []Span
		for lsn, n := LSN(1+r.IntN(9)), uint64(1); len(want) < 40; n += uint64(r.IntN(3) * r.IntN(200)) {
			b := stampedAt(t, 1, lsn, 1+r.IntN(2))
			pack.Add(1, b, 0, Origin{n, n})
			if last := len(want) - 1; last >= 0 && want[last].Origin.Last == n {
				want[last].To = b.To()
			} else {
				want = append(want, Span{lsn, b.To(), Origin{n, n}})
			}
			lsn = b.To()
		}
		f, err := Decode(object(pack.Freeze(ClusterID{}, 0x2a, Job{1, 1}, 1).Object))
		require.NoError(t, err)
		s := f.Directory.Slices[0]
		whole := Span{s.First, s.End(), pack.Origin(0)}
		steps := f.Directory.Steps()[s.Offset]
		require.Equal(t, want, slices.Collect(steps.Divide(whole)))

		whole.Origin.Last++
		require.Equal(t, []Span{whole}, slices.Collect(steps.Divide(whole)), "steps of another row")
	}
}

func TestSpansCoverAllThatWasDropped(t *testing.T) {
	r := NewRand(t)
	for range 200 {
		var all, kept []Span
		for n := range uint64(1 + r.IntN(12)) {
			all = append(all, Span{LSN(3*n + 1), LSN(3*n + 4), Origin{n + 1, n + 1}})
		}
		for _, i := range r.Perm(len(all)) {
			kept = AddSpan(kept, all[i])
		}
		require.LessOrEqual(t, len(kept), DroppedSpansMax)
		require.Equal(t, all[len(all)-1], kept[len(kept)-1], "the last is exact")
		for _, s := range all {
			covering := slices.DeleteFunc(slices.Clone(kept), func(k Span) bool { return k.join(s) != k })
			require.Len(t, covering, 1, "%v in %v", s, kept)
		}
	}
}
