package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLongStringInARequestIsRefused(t *testing.T) {
	for size, want := range map[int]error{stringBytesMax: nil, stringBytesMax + 1: errLongString} {
		// kmsg cannot encode the longer one. No client id, no tags, one group, no operations, no tags.
		frame := binary.AppendUvarint([]byte{0, 0, 0, 2}, uint64(size)+1)
		frame = append(frame, strings.Repeat("g", size)...)
		frame = append(frame, 0, 0)
		_, _, _, err := inspect(frame, layoutOf(kmsg.DescribeGroups), &kmsg.DescribeGroupsRequest{Version: 5})
		require.Equal(t, want, err, "%d bytes", size)
	}
}

// An earlier release may have stored such a string, for example in a member's subscription.
func TestLongStringInAResponseClosesTheConnection(t *testing.T) {
	var logged bytes.Buffer
	s := New(Config{Topics: sink{}, Logger: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	s.endpoints[kmsg.ListGroups.Int16()].serve = func(context.Context, *request, kmsg.Request) (kmsg.Response, error) {
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: strings.Repeat("g", stringBytesMax+1)}}}, nil
	}
	client, server := net.Pipe()
	served := make(chan struct{})
	go func() {
		defer close(served)
		s.serveConn(server, new(listener))
	}()
	_, err := client.Write(frameOf(&kmsg.ListGroupsRequest{Version: 3}))
	require.NoError(t, err)
	received, err := io.ReadAll(client)
	require.NoError(t, err)
	require.Empty(t, received)
	<-served
	require.Contains(t, logged.String(), "encode the response to ListGroups: a string has more than 32767 bytes")
	require.Zero(t, s.memory.used())
}
