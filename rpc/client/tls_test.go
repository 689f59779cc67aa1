package client_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// TestTokenStaysOnLoopback uses a dialer that connects to nothing. It is outside package client, like all tests here:
// a single one inside would have go test compile this package and package wpd again.
func TestTokenStaysOnLoopback(t *testing.T) {
	try := func(token string, addrs ...string) (dialled bool, _ error) {
		var dials atomic.Int64
		dialer := func(context.Context, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("no network")
		}
		_, err := client.Dial(t.Context(), client.Config{Addrs: addrs, Token: token, Dialer: dialer})
		return dials.Load() > 0, err
	}
	for _, addr := range []string{"127.0.0.1:1", "[::1]:1", "localhost:1"} {
		dialled, err := try("secret", addr)
		require.True(t, dialled, addr)
		require.ErrorIs(t, err, api.ErrUnavailable, addr)
	}
	for _, addr := range []string{"n1:1", "192.0.2.1:1", "localhost.test:1"} {
		dialled, err := try("secret", "127.0.0.1:1", addr)
		require.False(t, dialled, addr)
		require.ErrorIs(t, err, api.ErrInvalid, addr)
		require.ErrorIs(t, err, certs.ErrPlainToken, addr)
	}

	_, err := try("two secrets", "127.0.0.1:1")
	require.ErrorIs(t, err, api.ErrInvalid)
	require.NotContains(t, err.Error(), "secrets")
}

func TestTokenDoesNotFollowANodeBeyondLoopback(t *testing.T) {
	const loopback = "127.0.0.1:1"
	for token, follows := range map[string]bool{"": true, "secret": false} {
		bubble.Test(t, func(t *testing.T) {
			w := newTown(t, 2)
			defer w.close()
			w.move("n2:1", 7)
			dialer := func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == loopback {
					addr = "n1:1"
				}
				return w.dialer(ctx, addr)
			}
			s := dial(t, client.Config{Addrs: []string{loopback}, Token: token, Dialer: dialer})
			send := func() error {
				o := newOutcomes()
				require.NoError(t, o.append(t.Context(), s, 7, batch(t, 1, 1, 10)))
				o.wait(t, 1)
				return o.of(t, 1).err
			}
			require.ErrorIs(t, send(), api.ErrMoved, "the first node names the writer")
			err := send()
			require.Equal(t, follows, err == nil, "%v", err)
			require.Equal(t, follows, w.dialled("n2:1") > 0)
			require.NoError(t, s.Close())
		})
	}
}
