package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// threeCuts returns a state with one log on open chain 1, which has the cuts [1, 3), [3, 5) and [5, 7).
func threeCuts(t *testing.T) *State {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, LevelCollection))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: LevelCollection}))
	mustApply(t, s, NewGrantChain("n1-a", 1, Grant{Window: 8}))
	mustApply(t, s, NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1))
	mustApply(t, s, NewAttach(1, 1, 1, 0, false))
	for from := uint64(1); from < 7; from += 2 {
		mustApply(t, s, NewAddCut(1, fragment.Cut{From: from, To: from + 2, Index: plainIndex(from, from+2)}))
	}
	return s
}

func plainIndex(from, to uint64) fragment.IndexRef {
	return fragment.IndexRef{Key: fragment.IndexKey(1, from, to, 0), Size: 1}
}

func commitJob(job fragment.Job) *fsmpb.Command {
	return NewCompact(1, job, fragment.IndexRef{Key: fragment.CompactedIndexKeys(1, job)[0], Size: 1})
}

func requireRefusal[E error](t *testing.T, s *State, c *fsmpb.Command) {
	t.Helper()
	r, err := s.Apply(s.AppliedIndex()+1, c)
	require.NoError(t, err)
	require.ErrorAs(t, r.Err, new(E))
	require.NoError(t, s.Check())
	requireCounts(t, s)
}

func TestOneJobPerVersionOfAChain(t *testing.T) {
	s := threeCuts(t)
	for _, r := range [][2]uint64{{1, 7}, {2, 5}, {1, 4}, {3, 3}, {5, 3}} {
		requireRefusal[*CompactionError](t, s, NewBeginCompaction(1, r[0], r[1], 0))
	}
	abandoned := mustApply(t, s, NewBeginCompaction(1, 1, 5, 0)).Job
	job := mustApply(t, s, NewBeginCompaction(1, 1, 3, 0)).Job
	requireRefusal[*CompactionError](t, s, commitJob(abandoned))
	requireRefusal[*CompactionError](t, s, NewMergeCuts(1, 1, 5, plainIndex(1, 5)))
	requireRefusal[*InvalidError](t, s, NewCompact(1, job, plainIndex(1, 3)))
	mustApply(t, s, commitJob(job))
	mustApply(t, s, commitJob(job))
	requireRefusal[*CompactionError](t, s, NewBeginCompaction(1, 1, 5, 0))
	requireRefusal[*CompactionError](t, s, NewMergeCuts(1, 1, 5, plainIndex(1, 5)))

	job = mustApply(t, s, NewBeginCompaction(1, 1, 5, 1)).Job
	mustApply(t, s, NewNextIncarnation(1, 0, 0, 0, []string{"n1-a"}, "n1-a"))
	requireRefusal[*CompactionError](t, s, commitJob(job))
}

func TestLateSealAndRetirement(t *testing.T) {
	s := threeCuts(t)
	seal, other := NewSeal(1, Seal{At: 9, Index: plainIndex(7, 9)}), NewSeal(1, Seal{At: 7, Index: plainIndex(7, 7)})
	mustApply(t, s, NewBeginSeal(1, 0, "n1-a"))
	mustApply(t, s, seal)
	_, err := s.Apply(s.AppliedIndex()+1, other)
	require.ErrorIs(t, err, ErrStop, "nothing was collected, so nothing excuses another seal")
	mustApply(t, s, commitJob(mustApply(t, s, NewBeginCompaction(1, 3, 9, 0)).Job))
	mustApply(t, s, seal)
	requireRefusal[*StaleSealError](t, s, other)

	mustApply(t, s, NewRetireChains([]fragment.Epoch{1, 5}))
	c, _ := s.Chain(1)
	require.False(t, c.Retired, "a log has an extent on it")
	job := mustApply(t, s, NewBeginCompaction(1, 1, 9, 1)).Job
	mustApply(t, s, NewDeleteLog(1))
	mustApply(t, s, NewRetireChains(s.Retirable()))
	c, _ = thaw(t, s.Freeze()).Chain(1)
	require.True(t, c.Retired)
	require.Equal(t, Seal{At: 9}, c.Seal)
	require.Empty(t, c.Cuts)
	requireRefusal[*CompactionError](t, s, commitJob(job))
	requireRefusal[*StaleSealError](t, s, seal)
}

// A cluster at level 1 keeps no trace of collection.
func TestLevelOneIsUnchanged(t *testing.T) {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 1))
	mustApply(t, s, NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1))
	require.Zero(t, s.Collection())
	mustApply(t, s, NewSetFeature(1, LevelCollection))
	require.True(t, s.Collection().Pending())
}

func TestReplaceIndexes(t *testing.T) {
	s := threeCuts(t)
	c, _ := s.Chain(1)
	first, later, at := c.Cuts[0], c.Cuts[1:], c.cutEnd()
	rebuilt := fragment.Cut{From: first.From, To: first.To, Index: fragment.IndexRef{Key: fragment.CompactedIndexKeys(1, fragment.Job{Incarnation: 2, Index: 1})[0], Size: 1}}
	replace := func(cut fragment.Cut, at uint64) *fsmpb.Command {
		return NewReplaceIndexes(1, &cut, Seal{At: at, Index: plainIndex(cut.To, at)})
	}
	requireRefusal[*ChainStateError](t, s, replace(rebuilt, at))
	mustApply(t, s, NewBeginSeal(1, 0, c.Node))
	mustApply(t, s, NewSeal(1, Seal{At: at, Index: plainIndex(at, at)}))
	requireRefusal[*InvalidError](t, s, replace(rebuilt, at+1))
	requireRefusal[*InvalidError](t, s, replace(fragment.Cut{From: 1, To: 4, Index: rebuilt.Index}, at))
	requireRefusal[*InvalidError](t, s, replace(fragment.Cut{From: 2, To: 5, Index: rebuilt.Index}, at))

	mustApply(t, s, replace(rebuilt, at))
	requireRefusal[*InvalidError](t, s, replace(first, at))
	c, _ = s.Chain(1)
	require.Equal(t, append([]fragment.Cut{rebuilt}, later...), c.Cuts)
	require.Equal(t, Seal{At: at, Index: plainIndex(first.To, at)}, c.Seal)
	require.NoError(t, s.Check())
}
