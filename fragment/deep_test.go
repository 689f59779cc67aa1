package fragment

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func goldenDeep() []LogState {
	batches := func(n int) (all []StoredBatch) {
		for i := range n {
			all = append(all, StoredBatch{First: uint64(5 + 2*i), Count: 2, From: LSN(100 + 3*i), Sum: uint32(0xabc00 + i), Time: Micros(1000 + i)})
		}
		return all
	}
	return []LogState{
		{Log: 1, Attachment: 11, End: 102, Producers: []ProducerState{{ID: 1, Epoch: 1, Last: 6, Lowest: 5, Batches: batches(1), DeepPipeline: true}}},
		{Log: 2, Attachment: 12, End: 400, Producers: []ProducerState{
			{ID: 1, Epoch: 1, Last: 6, Lowest: 5, Batches: batches(1)},
			{ID: 2, Name: "deep", Epoch: 1, Last: 136, Lowest: 5, Batches: batches(InFlightMax + 2), DeepPipeline: true},
		}},
	}
}

// TestDeepPipelineIsRemembered checks that a state does not depend on how its batches were spread over fragments.
func TestDeepPipelineIsRemembered(t *testing.T) {
	const sent = InFlightDeepMax + 30
	for deep, want := range map[bool]int{false: InFlightMax, true: InFlightDeepMax} {
		for _, perFragment := range []int{1, 7, InFlightMax, 100, sent} {
			whole := ProducerState{ID: 1}
			merged := LogState{Log: 1}
			for first := 1; first <= sent; first += perFragment {
				part := ProducerState{ID: 1}
				for seq := first; seq < min(first+perFragment, sent+1); seq++ {
					meta := BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(seq), LowestSeq: 1, DeepPipeline: deep && seq > InFlightMax}
					b := makeBatch(t, meta, item{})
					b.Stamp(Stamp{Log: 1, From: LSN(seq)})
					require.Equal(t, meta.DeepPipeline, b.DeepPipeline())
					whole.Remember(b)
					part.Remember(b)
				}
				stored, err := decodeDirectory((&Directory{States: []LogState{{Log: 1, Producers: []ProducerState{part}}}}).encode(), 0)
				require.NoError(t, err)
				merged = merged.Merge(stored.States[0])
			}
			require.Len(t, whole.Batches, want)
			require.Equal(t, whole, merged.Producers[0])
		}
	}
}

func TestDamagedDeepSection(t *testing.T) {
	for name, damage := range map[string]func(p *ProducerState){
		"overlap":  func(p *ProducerState) { p.Batches[1].Count++ },
		"not deep": func(p *ProducerState) { p.DeepPipeline = false },
		"too many": func(p *ProducerState) { p.Batches = slices.Repeat(p.Batches, 4) },
	} {
		states := goldenDeep()
		damage(&states[1].Producers[1])
		_, err := decodeDirectory((&Directory{States: states}).encode(), 0)
		require.ErrorIs(t, err, ErrCorrupt, name)
	}
}
