package server_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// TestTrailersFitEightKiB: a client with the usual limit on metadata gets the reason of the longest errors.
func TestTrailersFitEightKiB(t *testing.T) {
	s := serve(t, server.Config{Logs: &script{create: func(_ context.Context, filler string) (api.LogInfo, error) {
		long := strings.Repeat(filler, 20000)
		return api.LogInfo{}, fmt.Errorf("%s: %w", long, &api.HeldError{Log: long, Hold: api.Hold{Name: long, From: 1<<64 - 1}})
	}}})
	client := logv1.NewLogServiceClient(s.conn(grpc.WithMaxHeaderListSize(8 << 10)))
	for _, filler := range []string{"x", "世", "%"} {
		var trailer metadata.MD
		_, err := client.CreateLog(t.Context(), &logv1.CreateLogRequest{Name: filler}, grpc.Trailer(&trailer))
		_ = requireAs[*api.HeldError](t, remote(err))
		require.Equal(t, []string{"HELD"}, trailer.Get("wpd-reason"))
		require.Len(t, trailer.Get(rpc.MetadataError), 1)
		var e logv1.Error
		require.NoError(t, proto.Unmarshal([]byte(trailer.Get(rpc.MetadataError)[0]), &e))
		require.Equal(t, logv1.ErrorReason_ERROR_REASON_HELD, e.GetReason())
	}
}
