package e2e

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var ageingWeeks = flag.Int("weeks", 0, "the youngest age at which TestAgeing measures; 0: 2 weeks, or 39 at full size")

// growthMax is by how much an operation after one new record may cost more in a history of four times the length.
const growthMax = 1.3

// figure is a measurement, and how it may grow.
type figure struct {
	name  string
	value int
	// perWeek is what a week may add. 0 stands for growthMax, and unbounded for a figure that is only reported.
	perWeek int
}

const unbounded = -1

// measuringWeeks is how many weeks leave as much as the measurements at N and 2N, which restart nodes too.
const measuringWeeks = 4

// TestAgeing lets a cluster live for N, 2N and 4N weeks. With -v it prints the figures of docs/reference/benchmarks.md.
func TestAgeing(t *testing.T) {
	t.Parallel()
	n := cmp.Or(*ageingWeeks, testenv.Pick(2, 39))
	bubble.Test(t, func(t *testing.T) {
		w := newAgeingWorld(t)
		var ages [][]figure
		for _, weeks := range []int{n, 2 * n, 4 * n} {
			for w.weeks < weeks {
				w.liveWeek()
			}
			ages = append(ages, append(w.sizes(), w.costs()...))
			w.check()
		}

		var report strings.Builder
		columns := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
		fmt.Fprintf(columns, "weeks\t%d\t%d\t%d\n", n, 2*n, 4*n)
		for i, young := range ages[0] {
			old := ages[2][i].value
			fmt.Fprintf(columns, "%s\t%d\t%d\t%d\n", young.name, young.value, ages[1][i].value, old)
			switch young.perWeek {
			case unbounded:
			case 0:
				assert.LessOrEqual(t, float64(old), growthMax*float64(young.value), young.name)
			default:
				assert.LessOrEqual(t, old, young.value+(3*n+measuringWeeks)*young.perWeek, young.name)
			}
		}
		require.NoError(t, columns.Flush())
		t.Logf("\n%s", &report)
	})
}

// sizes measures what is stored. Each of a week's six starts leaves a chain and a boot for ever. The kept logs hold
// on to three of those chains. The groups' 16 shards hold on to more, each until its next snapshot.
func (w *ageingWorld) sizes() []figure {
	var snapshot bytes.Buffer
	require.NoError(w, w.Node(0).Node().SaveSnapshot(w.Context(), &snapshot))
	metadata := snapshot.Len()
	state, err := fsm.Restore(&snapshot, nil)
	require.NoError(w, err)
	var chains, cuts, keptExtents, shardExtents, otherExtents int
	for c := range state.Chains() {
		if !c.Retired {
			chains++
		}
		cuts += len(c.Cuts)
	}
	for l := range state.Logs("") {
		switch {
		case slices.Contains(kept, l.Name), l.Name == probe:
			keptExtents += len(l.AllExtents())
		case strings.HasPrefix(l.Name, "$") && !fsm.IsBase(l.Name):
			shardExtents += len(l.AllExtents())
		default:
			otherExtents += len(l.AllExtents())
		}
	}
	objects, size := w.bucket.size("")
	copied, copiedSize := w.backup.size("")
	_, checkpoints := w.bucket.size("checkpoint")

	var memory runtime.MemStats
	runtime.GC()
	runtime.GC() // pools take two
	runtime.ReadMemStats(&memory)
	return []figure{
		{"heap of the process without the buckets, kB", (int(memory.HeapAlloc) - size - copiedSize) / 1000, unbounded},
		{"metadata, bytes", metadata, 2000},
		{"logs", state.LogCount(), 1},
		{"chains", state.ChainCount(), 7},
		{"chains that are not retired", chains, 6},
		{"cuts", cuts, 6},
		{"extents of the logs that keep everything", keptExtents, 4},
		{"extents of the groups' shards", shardExtents, 5},
		{"other extents", otherExtents, 1},
		{"objects", objects, 45},
		{"objects in the backup", copied, 45},
		{"bytes in the bucket without checkpoints", size - checkpoints, 20_000},
	}
}

// costs measures each operation after one new record.
func (w *ageingWorld) costs() (all []figure) {
	add := func(name string, perWeek int, c cost) {
		all = append(all, figure{name + ": requests", c.requests, perWeek}, figure{name + ": bytes", c.bytes, perWeek})
	}
	w.Stop(w.All()...)
	w.start(w.All()...)
	w.move(probe, 1)
	w.append(probe)
	add("first gc run of a process", unbounded, w.meter.during(w.collect))
	w.collect()
	add("backup --recheck", unbounded, w.meter.during(func() { w.backUp(true) }))

	// The lower of two rounds leaves out other work that happens to run, such as a shard's take-over.
	least := make(map[string]cost)
	measure := func(name string, f func()) {
		c := w.meter.during(f)
		if was, ok := least[name]; ok {
			c = cost{min(c.requests, was.requests), min(c.bytes, was.bytes)}
		}
		least[name] = c
	}
	for range 2 {
		w.move(probe, 1)
		w.append(probe)
		w.collect()
		w.collect() // it reads the indexes that the first has written
		w.append(probe)
		measure("gc run", w.collect)
		w.backUp(false)
		w.backUp(false) // it deletes what the cycle has released
		w.append(probe)
		measure("backup", func() { require.False(w, w.backUp(false).Rechecked) })
		w.append(probe)
		measure("take-over", func() {
			w.Kill(1)
			w.append(probe)
		})
		measure("start", func() { w.start(1) })
	}
	for _, name := range slices.Sorted(maps.Keys(least)) {
		add(name, 0, least[name])
	}
	return all
}
