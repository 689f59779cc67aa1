package client

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

// TestTokenStaysOnLoopback uses a dialer that connects to nothing.
func TestTokenStaysOnLoopback(t *testing.T) {
	dialled := errors.New("dialled")
	c := Config{Token: "secret", Dialer: func(context.Context, string) (net.Conn, error) { return nil, dialled }}
	for addr, want := range map[string]error{
		"127.0.0.1:1": dialled, "[::1]:1": dialled, "localhost:1": dialled,
		"n1:1": certs.ErrPlainToken, "192.0.2.1:1": certs.ErrPlainToken, "localhost.test:1": certs.ErrPlainToken,
	} {
		_, err := c.dialSecured(t.Context(), addr) // as for an address that a node names
		require.ErrorIs(t, err, want, addr)
	}
	c.Addrs = []string{"127.0.0.1:1", "n1:1"}
	_, err := Dial(t.Context(), c)
	require.ErrorIs(t, err, api.ErrInvalid)
	require.ErrorIs(t, err, certs.ErrPlainToken)

	c.Addrs, c.Token = c.Addrs[:1], "two secrets"
	_, err = Dial(t.Context(), c)
	require.ErrorIs(t, err, api.ErrInvalid)
	require.NotContains(t, err.Error(), "secrets")
}
