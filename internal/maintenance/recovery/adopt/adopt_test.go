package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// Each of the three ways to adopt extents gets more of them than a Raft command could carry.
func TestRecoveryHasNoLimitOfExtents(t *testing.T) {
	const stays = 30_000
	state := fsm.New()
	_, err := state.Apply(1, fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	require.NoError(t, err)
	recoverWith := func(chain *offline.FoundChain) *Report {
		var report *Report
		incarnation := state.Cluster().Incarnation + 1
		name := "n" + chain.Epoch.String()
		state, report, err = Run(t.Context(), Input{
			Bucket: blobstore.New(blobtest.NewMem(), blobstore.Options{}), Cluster: fragment.ClusterID{1}, Base: state, Incarnation: incarnation,
			Node: fsm.Node{Identity: name, Name: name, Boot: 1, Feature: fsm.FeatureLevel},
			Found: Found{
				Chains: []*offline.FoundChain{chain},
				Seals:  map[fragment.Epoch]fsm.Seal{chain.Epoch: {At: 1, Index: fragment.IndexRef{Key: "i", Size: 1}}},
			},
		})
		require.NoError(t, err)
		return report
	}
	tail := fragment.LSN(1)
	nextChain := func(logName string) *offline.FoundChain {
		c := &offline.FoundChain{Epoch: state.HighestEpoch() + 1, Incarnation: 1}
		for i := range fragment.Attachment(stays) {
			c.Stays = append(c.Stays, offline.FoundStay{Log: 1, Attachment: state.HighestAttachment() + 1 + i, Epoch: c.Epoch, First: tail, End: tail + 1})
			tail++
		}
		c.Stays[0].Attached = &fragment.Attached{Name: logName}
		return c
	}
	requireLog := func(name string, extents int) {
		l, ok := state.LogByName(name)
		require.True(t, ok)
		require.Equal(t, extents, len(l.AllExtents()))
		_, err := fsm.Encode(fsm.NewAdoptLog(*l))
		require.ErrorContains(t, err, "the limit is")
	}

	require.Empty(t, recoverWith(nextChain("a")).Conflicts)
	requireLog("a", stays)
	require.Empty(t, recoverWith(nextChain("a")).Conflicts)
	requireLog("a", 2*stays)
	require.Equal(t, []string{"log b (1): the bucket contradicts the metadata, and counts"}, recoverWith(nextChain("b")).Conflicts)
	requireLog("b", 3*stays)
}
