package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/btree"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// requireCounts compares what a State counts with a scan of its logs.
func requireCounts(t require.TestingT, s *State) {
	uses := map[fragment.Epoch]chainUse{}
	count := func(e fragment.Epoch, extents, userLogs int) {
		uses[e] = chainUse{epoch: e, extents: uses[e].extents + extents, userLogs: uses[e].userLogs + userLogs}
	}
	keyUsers := map[fragment.KeyID][]*Log{}
	var users, topics int
	for l := range ascend(s.logs) {
		for _, x := range l.AllExtents() {
			count(x.Epoch, 1, 0)
		}
		for _, x := range l.Shared() {
			count(x.Epoch, 1, 0)
		}
		for _, key := range l.Keys() {
			keyUsers[key] = append(keyUsers[key], l)
		}
		if Internal(l.Name) {
			continue
		}
		users++
		if _, partition := SplitPartition(l.Name); partition == 0 {
			topics++
		}
		if last, ok := l.Last(); ok && last.End == 0 {
			count(last.Epoch, 0, 1)
		}
	}
	require.Equal(t, users, s.UserLogCount())
	require.Equal(t, topics, TopicCount(s))
	require.Equal(t, len(uses), s.chainUses.Len())
	for use := range ascend(s.chainUses) {
		if use != uses[use.epoch] || use.userLogs != UserLogCountOn(s, use.epoch) {
			require.Failf(t, "a chain's use is wrong", "it is %+v, want %+v", use, uses[use.epoch])
		}
	}
	require.Equal(t, len(keyUsers), KeyCount(s))
	require.ElementsMatch(t, slices.Collect(maps.Keys(keyUsers)), slices.Collect(KeysInUse(s)))
	for key, logs := range keyUsers {
		require.True(t, KeyInUse(s, key) && slices.Equal(logs, slices.Collect(LogsWithKey(s, key))))
	}
}

func TestCountsMatchAScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	s := New()
	copied := s.Freeze().s
	epoch := func() fragment.Epoch { return fragment.Epoch(1 + rnd.IntN(300)) }
	for step := range 3000 {
		id := fragment.LogID(1 + rnd.IntN(9))
		old, exists := s.Log(id)
		if !exists {
			old = &Log{ID: id, First: 1, Name: fmt.Sprintf([]string{"log%d", "$log%d", "log%d~1"}[id%3], id)}
		}
		next := *old
		switch n := rnd.IntN(40); {
		case n == 0 && exists:
			s.dropLog(old)
			continue
		case n < 4:
			next = *old.trimmed(old.First + fragment.LSN(rnd.IntN(100)))
		case n < 8:
			next.Config.Key = fragment.KeyID{byte(rnd.IntN(4))}
		case n < 12:
			shared := fragment.SharedExtent{Epoch: epoch(), End: old.First + 50, Key: fragment.KeyID{byte(rnd.IntN(4))}}
			next.Fork = &fragment.Fork{Shared: []fragment.SharedExtent{shared}}
		default:
			next.Extents = slices.Clone(old.Extents)
			for range 1 + rnd.IntN(10) {
				first := fragment.LSN(1)
				if last := len(next.Extents) - 1; last >= 0 {
					first = next.Extents[last].First + 1
					next.Extents[last].End = first
				}
				next.Extents = append(next.Extents, Extent{Epoch: epoch(), First: first})
			}
		}
		s.putLog(&next)
		if step%10 == 0 {
			requireCounts(t, s)
			requireCounts(t, copied)
			copied = s.Freeze().s
		}
	}
}

// comparisons counts the steps through a State's trees of logs.
func comparisons(s *State, do func()) (n int) {
	counted := func(from tree[*Log], less func(a, b *Log) bool) tree[*Log] {
		to := newTree(func(a, b *Log) bool { n++; return less(a, b) })
		for l := range ascend(from) {
			to.ReplaceOrInsert(l)
		}
		return countingTree{to, &n}
	}
	s.logs = counted(s.logs, byID)
	s.names = counted(s.names, func(a, b *Log) bool { return a.Name < b.Name })
	n = 0
	do()
	return n
}

// countingTree counts the logs that a walk yields.
type countingTree struct {
	tree[*Log]
	n *int
}

func (c countingTree) counted(yield func(*Log) bool) func(*Log) bool {
	return func(l *Log) bool { *c.n++; return yield(l) }
}

func (c countingTree) Ascend(yield btree.ItemIteratorG[*Log]) { c.tree.Ascend(c.counted(yield)) }

func (c countingTree) AscendGreaterOrEqual(from *Log, yield btree.ItemIteratorG[*Log]) {
	c.tree.AscendGreaterOrEqual(from, c.counted(yield))
}

func TestCommandsDoNotLookAtOtherLogs(t *testing.T) {
	const logs = 10_000
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 5))
	for i := range logs / 2 {
		mustApply(t, s, NewCreateLog(fmt.Sprint("log", i), LogConfig{EntryBytesMax: 1}, 1))
		mustApply(t, s, NewCreateInternalLog(fmt.Sprint("$log", i), LogConfig{EntryBytesMax: 1}, 1))
	}
	s.putChain(&Chain{Epoch: 1, State: ChainSealed})
	steps := comparisons(s, func() {
		created := mustApply(t, s, NewCreateLog("new", LogConfig{EntryBytesMax: 1}, 1))
		mustApply(t, s, NewDeleteLog(created.Log.ID))
		mustApply(t, s, NewRetireChains(s.Retirable()))
		require.Equal(t, logs/2, s.UserLogCount())
		require.False(t, s.HasKey(fragment.KeyID{1}))
	})
	require.Less(t, steps, logs/10)
	require.Empty(t, s.Retirable())
}

func TestScanLogsTakesManyViews(t *testing.T) {
	s := New()
	for id := range fragment.LogID(5000) {
		s.putLog(&Log{ID: id + 1, Name: fmt.Sprint(id%2, "-", id)})
	}
	views := 0
	view := func(f func(*State)) { views++; f(s) }
	var visited []*Log
	ScanLogs(view, "0-", func(_ *State, l *Log) bool { visited = append(visited, l); return true })
	require.True(t, slices.Equal(slices.Collect(s.Logs("0-")), visited))
	require.Equal(t, 3, views)
	ScanLogs(view, "", func(*State, *Log) bool { return false })
	require.Equal(t, 4, views)
}
