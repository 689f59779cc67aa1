package fsm

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// The cluster to plan for has 12 nodes and 1 PB, and was restarted weekly for three years.
const (
	agedNodes      = 12
	agedLogs       = 49 * PartitionsMax
	agedExtents    = 343 // of each log: 2.2 for each restart
	agedCutsPerLog = 20  // a cut has up to 1 GiB
)

// aged fills an empty state with some logs of that cluster, in topics of up to PartitionsMax, and
// with their share of its cuts. The numbers lie as far apart as in the whole cluster.
func aged(t require.TestingT, s *State, level uint64, logs, extents int) *State {
	r := rand.New(rand.NewPCG(1, 2))
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, level))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: level}))
	firstOfWeek := func(extent int) int { return 1 + extent*10/22*agedNodes }
	chains := firstOfWeek(extents) + agedNodes // the last one is unused
	cuts := logs * agedCutsPerLog
	for i := range chains {
		s.highestEpoch++
		c := &Chain{Epoch: s.highestEpoch, Node: "node-00-0123456789abcdef", Boot: 1, Incarnation: 1, Window: 8, Kind: KindObjects, State: ChainSealed}
		for range (cuts + i) / chains {
			from := c.cutEnd()
			job := fragment.Job{Incarnation: 1, Index: 10_000_000 + r.Uint64N(40_000_000)}
			c.Cuts = append(c.Cuts, derivedCut(c.Epoch, from, from+128+r.Uint64N(4000), 1<<20, r.Uint32(), job))
		}
		c.Seal = Seal{At: c.cutEnd(), Index: indexRef(c.Epoch, c.cutEnd(), c.cutEnd())}
		s.putChain(c)
	}
	for made := 0; made < logs; made += PartitionsMax {
		config := LogConfig{EntryBytesMax: 1 << 20, Topic: fragment.Topic{Partitions: uint32(min(logs-made, PartitionsMax))}}
		mustApply(t, s, NewCreateTopic(fmt.Sprintf("tenant-orders-%02d", made/PartitionsMax), config, 1_800_000_000_000_000, ""))
	}
	s.highestAttachment = fragment.Attachment(extents * agedLogs)
	turns := make([]int, extents) // of log 1 in each round of moves
	for k := range turns {
		turns[k] = r.IntN(agedLogs)
	}
	for i := range logs {
		old, _ := s.Log(fragment.LogID(i + 1))
		l := *old
		x := Extent{End: 1}
		for k, turn := range turns {
			x = Extent{
				Epoch: fragment.Epoch(firstOfWeek(k) + r.IntN(agedNodes)), Attachment: fragment.Attachment(1 + k*agedLogs + (turn+i)%agedLogs),
				Previous: x.Attachment, First: x.End, End: x.End + 1 + fragment.LSN(r.IntN(120_000)), // entries of 1 kB
			}
			l.Extents = append(l.Extents, x)
		}
		l.Extents[extents-1].End = 0
		l.attach()
		s.putLog(&l)
	}
	return s
}

// forkOfLargestTopic forks the first topic of an aged state near its end.
func forkOfLargestTopic(s *State) *fsmpb.Command {
	var points []*fsmpb.ForkLog
	for id := range fragment.LogID(PartitionsMax) {
		l, _ := s.Log(id + 1)
		last, _ := l.Last()
		points = append(points, NewForkLog(nil, l.ID, last.First+1, 1).GetForkLog())
	}
	config := LogConfig{EntryBytesMax: 1, Topic: fragment.Topic{Partitions: PartitionsMax}}
	return NewForkTopic(NewCreateTopic("fork", config, 1, "").GetCreateTopic(), 1, points)
}

func TestLargestTopicCanBeForkedAfterThreeYears(t *testing.T) {
	s := aged(t, New(), 5, PartitionsMax, agedExtents)
	s.nodes.ReplaceOrInsert(&Node{Identity: "n", Name: "n", Boot: 1, Feature: 6})
	fork := forkOfLargestTopic(s)
	refused, err := s.Apply(s.AppliedIndex()+1, fork)
	require.NoError(t, err)
	require.ErrorContains(t, refused.Err, "more than 262144 extents, which is the limit: raise it with wpd cluster upgrade", "a released node refuses it")
	mustApply(t, s, NewSetFeature(5, 6))
	require.Len(t, mustApply(t, s, fork).Log.Shared(), agedExtents)
	require.NoError(t, s.Check())
	require.NoError(t, s.checkTopicSharedExtents("t", 1<<20))
	require.ErrorContains(t, s.checkTopicSharedExtents("t", 1<<20+1), "more than 1048576 extents")
}

// BenchmarkAged measures the metadata of the planned cluster, and of parts of it. The whole must
// take at most 300 MB of a node's heap, and 150 MB in a snapshot.
func BenchmarkAged(b *testing.B) {
	for _, kind := range []struct {
		name  string
		level uint64
		logs  []int
	}{
		{"level5", 5, []int{1024, 2048, 4096}},
		{"level6", 6, []int{1024, 2048, 4096, agedLogs}},
	} {
		for _, logs := range kind.logs {
			b.Run(fmt.Sprintf("%s/logs=%d", kind.name, logs), func(b *testing.B) {
				snapshot := snapshotOf(b, aged(b, New(), kind.level, logs, agedExtents))
				var s *State
				before := heapBytes()
				b.Run("Restore", func(b *testing.B) {
					for b.Loop() {
						var err error
						s, err = Restore(bytes.NewReader(snapshot), nil)
						require.NoError(b, err)
					}
					b.ReportMetric(float64(heapBytes()-before)/1e6, "heap-MB")
					b.ReportMetric(float64(len(snapshot))/1e6, "snapshot-MB")
				})
				if s != nil { // unless -bench has left Restore out
					benchmarkAged(b, s)
				}
				runtime.KeepAlive(snapshot)
			})
		}
	}
}

func benchmarkAged(b *testing.B, s *State) {
	b.Run("WriteTo", func(b *testing.B) {
		for b.Loop() {
			require.NoError(b, s.Snapshot(io.Discard))
		}
	})
	b.Run("Retirable", func(b *testing.B) {
		for b.Loop() {
			require.NotEmpty(b, s.Retirable(), "the slow case")
		}
	})
	if s.Cluster().Feature < levelAgedTopicForks {
		return
	}
	b.Run("ForkTopic", func(b *testing.B) {
		fork := forkOfLargestTopic(s)
		for b.Loop() {
			mustApply(b, s.Freeze().s, fork)
		}
	})
}
