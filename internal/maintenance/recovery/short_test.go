package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/offline"
)

func TestChainIsNotShortIfCompactionHidesAnEarlierStay(t *testing.T) {
	s := fsm.New()
	for i, c := range []*fsmpb.Command{
		fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel),
		fsm.NewRegisterBoot(fsm.Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: fsm.FeatureLevel}),
		fsm.NewGrantChain("n1-a", 1, fsm.Grant{Window: 8}),
		fsm.NewCreateLog("orders", fsm.LogConfig{EntryBytesMax: 100}, 5),
		fsm.NewAttach(1, 1, 1, 0, false),
		fsm.NewDetach(1, 1, 5),
		fsm.NewAttach(1, 1, 5, 1, false),
		fsm.NewDetach(1, 2, 9),
	} {
		r, err := s.Apply(uint64(i+1), c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
	}
	isShort := func(a fragment.Attachment, end fragment.LSN) bool {
		x := &offline.FoundChain{Epoch: 1, End: 7, Stays: []offline.FoundStay{{Log: 1, Attachment: a, End: end}}}
		x.LastAttachments = map[fragment.LogID]fragment.Attachment{1: a}
		markShortChains(s, []*offline.FoundChain{x})
		return x.Durable >= x.End
	}
	require.False(t, isShort(2, 9), "the last stay is whole")
	require.True(t, isShort(2, 8), "the last stay lacks an entry")
	require.True(t, isShort(1, 5), "the last stay is missing")
}
