package peer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/peer"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// The wrong node does nothing, the call counts as not sent, and the next one dials again.
func TestCallForAnotherNode(t *testing.T) {
	gone := health.Callee{Identity: "n3-00", Addr: nodeAddr}
	calls := map[string]func(context.Context, *peer.Client) error{
		"call": func(ctx context.Context, c *peer.Client) error {
			_, err := c.Propose(ctx, gone, &peerv1.ProposeRequest{})
			return err
		},
		"feed": func(ctx context.Context, c *peer.Client) error {
			f, err := c.Follow(ctx, gone, &peerv1.FollowRequest{})
			if err != nil {
				return err
			}
			_, err = f.Next()
			return errors.Join(err, f.Close())
		},
		"call of another cluster": func(ctx context.Context, c *peer.Client) error {
			c.Introduce("6a7a7e0e-0000-4000-8000-000000000002", "n1-00")
			_, err := c.Renew(ctx, gone, &peerv1.RenewRequest{Identity: "n1-00"})
			return err
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			n := serve(t, &script{}) // a call that gets through panics
			defer n.close()
			c := n.client()
			defer c.Close() //nolint:errcheck // a test's
			for dials := 1; dials <= 2; dials++ {
				err := call(t.Context(), c)
				broken, ok := errors.AsType[*peer.BrokenError](err)
				require.True(t, ok, err)
				require.False(t, broken.Sent)
				require.ErrorContains(t, err, `meant for node "n3-00", but the address leads to node "n2-00"`)
				require.Equal(t, dials, n.dialled())
			}
		})
	}
}

// Calls for a node that is gone do not disturb the one that has its address now. That one also serves calls without
// a name.
func TestAddressOfTwoNodes(t *testing.T) {
	n := serve(t, &script{confirm: func(context.Context, *peerv1.ConfirmRequest) (*peerv1.ConfirmResponse, error) {
		return &peerv1.ConfirmResponse{}, nil
	}})
	defer n.close()
	c := n.client()
	defer c.Close() //nolint:errcheck // a test's
	confirm := func(identity string) error {
		_, err := c.Confirm(t.Context(), health.Callee{Identity: identity, Addr: nodeAddr})
		return err
	}
	require.NoError(t, confirm(nodeIdentity))
	require.Error(t, confirm("n3-00"))
	require.NoError(t, confirm(nodeIdentity))
	require.Equal(t, 2, n.dialled())
	require.NoError(t, confirm(""))
}

// The wrong node refuses a forwarded call that changes something as unavailable, not as uncertain.
func TestForwardedCallForAnotherNode(t *testing.T) {
	n := serve(t, &script{})
	defer n.close()
	var meant atomic.Value
	meant.Store(nodeIdentity)
	s, err := client.Dial(t.Context(), client.Config{
		Addrs: []string{nodeAddr}, Dialer: n.dial, Forwarded: true, Callee: func(string) string { return meant.Load().(string) },
	})
	require.NoError(t, err)
	defer s.Close() //nolint:errcheck // a test's

	meant.Store("n3-00")
	for range 2 {
		_, err = s.Create(t.Context(), "orders", api.LogConfig{})
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.NotErrorIs(t, err, api.ErrUncertain)
		require.ErrorContains(t, err, "meant for node")
	}
	require.Greater(t, n.dialled(), 1)
}
