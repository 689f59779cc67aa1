package server

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// levelOf returns the level of a request. A forwarded one gets no default, because its client's node has chosen the
// level. In a rolling upgrade, that node may not know the field allow_stale.
func levelOf(ctx context.Context, m *logv1.Level) *logv1.Level {
	if m.GetAllowStale() || !rpc.Forwarded(ctx) {
		return m
	}
	level := &logv1.Level{AllowStale: true}
	proto.Merge(level, m)
	return level
}
