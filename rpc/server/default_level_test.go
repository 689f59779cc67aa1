package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/rpc"
)

func TestOnlyTheOlderGoClientGetsStaleAnswersByDefault(t *testing.T) {
	for name, c := range map[string]struct {
		metadata.MD
		stale bool
	}{
		"the Go client of 0.8.0": {metadata.Pairs("user-agent", "grpc-go/1.70.0", rpc.MetadataCluster, "c"), true},
		"the Go client":          {metadata.Pairs("user-agent", "wpd-go grpc-go/1.70.0", rpc.MetadataCluster, "c"), false},
		"the Python library":     {metadata.Pairs("user-agent", "grpc-python/1.70.0", rpc.MetadataCluster, "c"), false},
		"plain gRPC in Go":       {metadata.Pairs("user-agent", "grpc-go/1.70.0"), false},
	} {
		ctx := metadata.NewIncomingContext(t.Context(), c.MD)
		require.Equal(t, c.stale, allowsStale(ctx, false), name)
		require.Equal(t, !c.stale, rpc.LevelFrom(levelOf(ctx, nil)).Linearizable, name)
	}
}
