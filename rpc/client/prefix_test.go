package client_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// prefixScript answers each call with the responses that are listed for its position, and then with end.
type prefixScript struct {
	logv1.UnimplementedPrefixServiceServer
	responses map[string][]*logv1.ReadPrefixResponse
	end       error
}

func (p prefixScript) ReadPrefix(r *logv1.ReadPrefixRequest, s logv1.PrefixService_ReadPrefixServer) error {
	for _, response := range p.responses[r.GetFrom()] {
		if err := s.Send(response); err != nil {
			return err
		}
	}
	return p.end
}

var errBrokenCall = status.Error(codes.Unavailable, "broken")

func readPrefix(t *testing.T, s *client.Service, r api.PrefixRequest) api.PrefixStream {
	t.Helper()
	stream, err := s.ReadPrefix(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, stream.Close()) })
	return stream
}

func wantPage(t *testing.T, stream api.PrefixStream, want api.PrefixPage) {
	t.Helper()
	page, err := stream.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, page)
	require.Equal(t, want.Position, stream.Position())
}

// The first call breaks before any page. Asking for the tail again would skip what was appended meanwhile.
func TestPrefixResumesFromItsLastPosition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := &fake{prefixes: prefixScript{end: errBrokenCall, responses: map[string][]*logv1.ReadPrefixResponse{
			"tail": {{Position: "p1"}},
			"p1":   {{Position: "p1"}, {Position: "p2", CaughtUp: true}},
			"p2":   {{Position: "p2"}, {Position: "p3", CaughtUp: true}},
		}}}
		stream := readPrefix(t, f.serve(t).client(t), api.PrefixRequest{From: api.PrefixTail, Follow: true})
		require.Equal(t, "p1", stream.Position())
		wantPage(t, stream, api.PrefixPage{Position: "p2", CaughtUp: true})
		wantPage(t, stream, api.PrefixPage{Position: "p3"})
	})
}

func TestPrefixRefusesWhatWouldLoseItsPlace(t *testing.T) {
	for want, responses := range map[string][]*logv1.ReadPrefixResponse{
		"ends before it starts":            {},
		"does not begin with its position": {{}},
		"has no position":                  {{Position: "p1"}, {CaughtUp: true}},
		"ends early":                       {{Position: "p1"}},
	} {
		bubble.Test(t, func(t *testing.T) {
			f := &fake{prefixes: prefixScript{responses: map[string][]*logv1.ReadPrefixResponse{"": responses}}}
			stream, err := f.serve(t).client(t).ReadPrefix(t.Context(), api.PrefixRequest{})
			if err == nil {
				_, err = stream.Next(t.Context())
				require.Equal(t, "p1", stream.Position())
				require.NoError(t, stream.Close())
			}
			require.ErrorContains(t, err, want)
			require.NotErrorIs(t, err, io.EOF)
		})
	}
}
