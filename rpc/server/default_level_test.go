package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestForwardedReadKeepsItsLevel(t *testing.T) {
	forwarded := rpc.WithForwarded(t.Context())
	require.Equal(t, api.DefaultLevel(), rpc.LevelFrom(levelOf(t.Context(), nil)))
	require.Zero(t, rpc.LevelFrom(levelOf(forwarded, nil)))
	chosen := &logv1.Level{Linearizable: true, ByDefault: true}
	require.Equal(t, api.DefaultLevel(), rpc.LevelFrom(levelOf(forwarded, chosen)))
}
