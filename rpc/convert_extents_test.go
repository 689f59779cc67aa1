package rpc

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/wal/api"
)

func TestLogOfAnyAgeFitsIntoAMessage(t *testing.T) {
	longest := api.Extent{Chain: math.MaxInt64, Attachment: math.MaxUint32, From: math.MaxInt64, To: math.MaxInt64}
	newest := api.Extent{Chain: 1, Attachment: 2, From: 3, To: 4}
	m := LogTo(api.LogInfo{Extents: append(slices.Repeat([]api.Extent{longest}, 100_000), newest)})
	require.Less(t, proto.Size(m), MessageBytesMax*3/4)
	require.Equal(t, newest, LogFrom(m).Extents[listedExtentsMax-1])
}
