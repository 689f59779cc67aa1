package rpc

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// Dialer makes a connection to a node at host:port.
type Dialer = func(ctx context.Context, addr string) (net.Conn, error)

// DialTCP is a Dialer.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	_ = Unpaced(c) // on failure the connection is only slower
	return c, nil
}

// DialPeer dials a node and sends the preamble that marks the connection as a node's.
func DialPeer(ctx context.Context, dial Dialer, addr string) (net.Conn, error) {
	c, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := BeginPeer(ctx, c); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Tries configures the attempts to connect.
type Tries struct {
	// PauseMin is the pause after the first attempt. The pauses grow up to PauseMax.
	PauseMin, PauseMax time.Duration
	// Timeout bounds one attempt.
	Timeout time.Duration
}

// Connect makes a gRPC connection to a node, which connects on first use. dial must set up any TLS, because a node's
// preamble must travel inside it.
func Connect(addr string, dial Dialer, t Tries, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append([]grpc.DialOption{
		grpc.WithAuthority(addr),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: t.PauseMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: t.PauseMax},
			MinConnectTimeout: t.Timeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: ClientPingEvery, Timeout: ClientPingTimeout}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec{})),
		grpc.WithMaxHeaderListSize(trailerBytesMax),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
	}, opts...)...)
}
