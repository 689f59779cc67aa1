package rpc

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func TestAppendFrameTrace(t *testing.T) {
	want := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{0: 0xf0, 7: 1, 15: 2}, SpanID: trace.SpanID(bytes.Repeat([]byte{0xff}, 8)), TraceFlags: trace.FlagsSampled, Remote: true,
	})
	head := AppendHead{Request: 1, Log: 2, BatchBytes: 3}
	require.False(t, head.Trace().IsValid())
	head.SetTrace(want)
	var f AppendFrame
	f.Add(head, []byte("abc"))
	ours := f.marshal().Materialize()

	var m logv1.AppendRequest
	require.NoError(t, proto.Unmarshal(ours, &m))
	require.True(t, proto.Equal(m.Parts[0], &logv1.AppendPart{
		Request: 1, LogId: 2, BatchBytes: 3, Data: []byte("abc"), TraceIdHigh: 0xf0<<56 | 1, TraceIdLow: 2, SpanId: math.MaxUint64, TraceFlags: 1,
	}), "%v", &m)
	generated, err := proto.Marshal(&m)
	require.NoError(t, err)
	for _, b := range [][]byte{ours, generated} {
		var got AppendFrame
		require.NoError(t, Codec{}.Unmarshal(pieces(b, 3), &got))
		h, _, err := got.Next()
		require.NoError(t, err)
		require.NoError(t, got.Finish(&h))
		require.Equal(t, want, h.Trace())
		_, more, err := got.Next()
		require.NoError(t, err)
		require.False(t, more)
	}

	// A node of the first release takes only varints before the data, and nothing new after it.
	part, _ := protowire.ConsumeBytes(ours[1:])
	for len(part) > 0 {
		field, kind, n := protowire.ConsumeField(part)
		require.Positive(t, n)
		if part = part[n:]; len(part) > 0 {
			require.Equal(t, protowire.VarintType, kind, "field %d", field)
		} else {
			require.EqualValues(t, fieldPartData, field)
		}
	}
}
