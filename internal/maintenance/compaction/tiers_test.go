package compaction

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// tierModel is a chain of which only the sizes of the sorted runs are known.
type tierModel struct {
	cut    []outline // one
	copies map[fragment.Job]int
}

func (m *tierModel) add(bytes uint64) {
	job := fragment.Job{Index: uint64(len(m.copies) + 1)}
	m.cut[0].runs = append(m.cut[0].runs, sortedRun{job: job, bytes: bytes})
	m.copies[job] = 1
}

// mergeAll returns the most copies of an entry in what it has merged.
func (m *tierModel) mergeAll(final bool) (most int) {
	for {
		plan, due := planMerge(m.cut, final)
		if !due {
			return most
		}
		copies := 0
		for job := range plan.jobs {
			copies = max(copies, m.copies[job]+1)
		}
		collapse(m.cut, plan)
		result := slices.IndexFunc(m.cut[0].runs, func(s sortedRun) bool { return plan.jobs[s.job] })
		m.copies[m.cut[0].runs[result].job] = copies
		most = max(most, copies)
	}
}

// A chain grows to some gigabytes at several rates, and could be sealed at any time.
func TestEntriesAreCopiedAtMostFiveTimes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, size := range []uint64{32 << 10, 60 << 10, 150 << 10, 500 << 10, 16 << 20} {
		m := &tierModel{cut: []outline{{from: 1, to: 2}}, copies: make(map[fragment.Job]int)}
		var total uint64
		for jobs := 1; total < 2<<30; jobs++ {
			bytes := size + r.Uint64N(size/2)
			total += bytes
			m.add(bytes)
			require.LessOrEqual(t, m.mergeAll(false), 5, "jobs of %d bytes", size)
			require.LessOrEqual(t, len(m.cut[0].runs), 40+int(total/finalBytes), "jobs of %d bytes", size)
			if jobs%997 == 0 {
				sealed := &tierModel{cut: slices.Clone(m.cut), copies: maps.Clone(m.copies)}
				require.LessOrEqual(t, sealed.mergeAll(true), 5, "sealed after %d jobs of %d bytes", jobs, size)
			}
		}
	}
}

func TestMergesDoNotCrossAGap(t *testing.T) {
	pair := func(from, to uint64) outline {
		return outline{from: from, to: to, runs: []sortedRun{
			{job: fragment.Job{Index: from}, bytes: 100},
			{job: fragment.Job{Index: from + 1}, bytes: 100},
		}}
	}
	_, due := planMerge([]outline{pair(1, 10), pair(20, 30)}, true)
	require.False(t, due)
	m, due := planMerge([]outline{pair(1, 10), pair(20, 30), pair(30, 40)}, true)
	require.True(t, due)
	require.Equal(t, []uint64{20, 40, 400}, []uint64{m.from, m.to, m.bytes})
}
