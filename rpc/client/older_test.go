package client_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestDialRefusesANodeThatWouldIgnoreSettings(t *testing.T) {
	f := (&fake{tooOld: true}).serve(t)
	config := f.config()
	_, logs := client.Dial(t.Context(), config)
	_, admin := client.DialAdmin(t.Context(), config)
	for _, err := range []error{logs, admin} {
		require.ErrorIs(t, err, api.ErrInvalid)
		require.ErrorContains(t, err, "the node at fake:1 runs version v, which is too old for this client: upgrade it")
	}

	config.Forwarded = true
	config.Dialer = func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := f.dial(ctx)
		return &begun{Conn: conn, t: t}, err
	}
	dial(t, config) // another node may
}

func TestCallThatTheNodeLacks(t *testing.T) {
	s := (&fake{}).serve(t).client(t)
	_, filter := s.Filter(t.Context(), api.FilterRequest{ReadRequest: api.ReadRequest{Log: 1}, Where: "size > 1"})
	_, prefix := s.ReadPrefix(t.Context(), api.PrefixRequest{Prefix: "a/"})
	for _, err := range []error{filter, prefix} {
		require.ErrorIs(t, err, api.ErrInvalid)
		require.NotErrorIs(t, err, api.ErrUnavailable)
		require.ErrorContains(t, err, "upgrade it")
	}
}

func TestNodeThatIgnoresATermOf64Bits(t *testing.T) {
	f := &fake{onOpen: func(_ context.Context, r *logv1.OpenProducerRequest) (*logv1.OpenProducerResponse, error) {
		assert.False(t, r.GetExclusive(), "it would fence the log's writer")
		return &logv1.OpenProducerResponse{ProducerId: 1, Epoch: 1}, nil
	}}
	_, err := f.serve(t).client(t).OpenProducer(t.Context(), api.OpenRequest{Log: 1, Exclusive: true, Term: 1 << 40})
	require.ErrorIs(t, err, api.ErrInvalid)
	require.ErrorContains(t, err, "does not know terms above 32 bits")
}
