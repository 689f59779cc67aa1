package fetch

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// serveWithoutIDs answers as a broker does that offers fetches by topic id, and has no ids.
func serveWithoutIDs(conn net.Conn) {
	defer conn.Close()
	be := binary.BigEndian
	for {
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		in := make([]byte, be.Uint32(size[:]))
		if _, err := io.ReadFull(conn, in); err != nil {
			return
		}
		response := kmsg.ResponseForKey(int16(be.Uint16(in)))
		response.SetVersion(int16(be.Uint16(in[2:])))
		switch r := response.(type) {
		case *kmsg.ApiVersionsResponse:
			r.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: 0}, {ApiKey: int16(kmsg.Fetch), MaxVersion: topicIDSince}, {ApiKey: int16(kmsg.Metadata), MaxVersion: 8}}
		case *kmsg.MetadataResponse:
			r.Brokers = []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "127.0.0.1", Port: 1}}
		case *kmsg.FetchResponse:
			if r.Version >= topicIDSince {
				r.ErrorCode = kerr.FetchSessionTopicIDError.Code
			}
			r.Topics = []kmsg.FetchResponseTopic{{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{{}}}}
		}
		out := append([]byte{}, in[4:8]...) // the correlation id
		if response.IsFlexible() && response.Key() != int16(kmsg.ApiVersions) {
			out = append(out, 0)
		}
		out = response.AppendTo(out)
		if _, err := conn.Write(append(be.AppendUint32(nil, uint32(len(out))), out...)); err != nil {
			return
		}
	}
}

func TestBrokerWithoutTopicIDs(t *testing.T) {
	client, err := kgo.NewClient(kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serveWithoutIDs(far)
		return near, nil
	}))
	require.NoError(t, err)
	defer client.Close()
	f := New(client)
	defer f.Close()
	answered := errors.New("answered")
	err = f.Consume(t.Context(), Request{Topic: "t", Leader: 1, Until: Never}, func(Answer) error { return answered })
	require.ErrorIs(t, err, answered)
}
