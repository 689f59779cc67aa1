package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/contract/prefixread"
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

func readPrefix(t *testing.T, s *client.Service, r prefixread.Request) prefixread.Stream {
	t.Helper()
	stream, err := logservice.Of(s).ReadPrefix(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, stream.Close()) })
	return stream
}

func wantPage(t *testing.T, stream prefixread.Stream, want prefixread.Page) {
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
		stream := readPrefix(t, f.serve(t).client(t), prefixread.Request{From: prefixread.Tail, Follow: true})
		require.Equal(t, "p1", stream.Position())
		wantPage(t, stream, prefixread.Page{Position: "p2", CaughtUp: true})
		wantPage(t, stream, prefixread.Page{Position: "p3"})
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
			stream, err := logservice.Of(f.serve(t).client(t)).ReadPrefix(t.Context(), prefixread.Request{})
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

// dialFakes dials the first of some nodes, which names the others. A node that is nil refuses connections.
func dialFakes(t *testing.T, nodes []atomic.Pointer[fake]) *client.Service {
	first := nodes[0].Load()
	for i := 1; i < len(nodes); i++ {
		first.others = append(first.others, "node:"+strconv.Itoa(i+1))
	}
	return dial(t, client.Config{Addrs: []string{"node:1"}, Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
		f := nodes[addr[len(addr)-1]-'1'].Load()
		if f == nil {
			return nil, errors.New("refused")
		}
		return f.dial(ctx)
	}})
}

func TestPrefixAtOlderNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := make([]atomic.Pointer[fake], 3)
		nodes[0].Store((&fake{}).serve(t))
		nodes[1].Store((&fake{}).serve(t))
		_, err := logservice.Of(dialFakes(t, nodes)).ReadPrefix(t.Context(), prefixread.Request{Prefix: "a/"})
		require.ErrorIs(t, err, api.ErrInvalid)
		require.NotErrorIs(t, err, api.ErrUnavailable, "one node is down, but nothing says that it is newer")
		require.ErrorContains(t, err, "the node at node:1 is too old to read a prefix: upgrade it")
	})
}

func TestPrefixDuringAnUpgrade(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		script := prefixScript{end: errBrokenCall, responses: map[string][]*logv1.ReadPrefixResponse{
			"":   {{Position: "p1"}, {Position: "p2"}},
			"p2": {{Position: "p2"}, {Position: "p3", CaughtUp: true}},
		}}
		nodes := make([]atomic.Pointer[fake], 3)
		nodes[0].Store((&fake{}).serve(t))
		nodes[1].Store((&fake{}).serve(t))
		nodes[2].Store((&fake{prefixes: script}).serve(t))
		stream := readPrefix(t, dialFakes(t, nodes), prefixread.Request{})
		wantPage(t, stream, prefixread.Page{Position: "p2"})

		nodes[2].Swap(nil).stop()
		restarted := (&fake{prefixes: script}).serve(t)
		stopped := time.Now()
		time.AfterFunc(20*time.Second, func() { nodes[2].Store(restarted) })
		wantPage(t, stream, prefixread.Page{Position: "p3", CaughtUp: true})
		require.GreaterOrEqual(t, time.Since(stopped), 20*time.Second)
		_, err := stream.Next(t.Context())
		require.ErrorIs(t, err, io.EOF)
	})
}
