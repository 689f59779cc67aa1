package clustercmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/exit"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestUpgradeIsNotDoneWhileVersionsAreMixed(t *testing.T) {
	nodes := []*adminv1.Node{{NodeId: "n1", FeatureLevelMax: 8}, {NodeId: "n2", FeatureLevelMax: 8}}
	require.NoError(t, refuseMixedVersions(nodes, 8))

	nodes[0].FeatureLevelMax = 9
	err := refuseMixedVersions(nodes, 8)
	require.ErrorContains(t, err, "older version: n2")
	code, _ := exit.Classify(err)
	require.Equal(t, exit.Conflict, code)
}
