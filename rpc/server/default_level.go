package server

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// allowsStale returns the value of a request's field allow_stale, or its default. That is true for the Go client, the
// commands and the nodes of 0.8.0. They cannot set the field, and take OPEN_TRANSACTION for an unknown outcome. They name
// their cluster, and have no user agent of their own.
func allowsStale(ctx context.Context, field bool) bool {
	if field {
		return true
	}
	agent := metadata.ValueFromIncomingContext(ctx, "user-agent")
	plainGo := len(agent) > 0 && strings.HasPrefix(agent[0], "grpc-go/")
	return plainGo && len(metadata.ValueFromIncomingContext(ctx, rpc.MetadataCluster)) > 0
}

// levelOf returns a request's level with the default of allowsStale.
func levelOf(ctx context.Context, m *logv1.Level) *logv1.Level {
	if m.GetAllowStale() || !allowsStale(ctx, false) {
		return m
	}
	level := &logv1.Level{AllowStale: true}
	proto.Merge(level, m)
	return level
}
