package connect

import (
	"context"
	"net"

	"github.com/wpd-io/wpd/node"
)

// Network replaces the system's network for the gRPC connections of a command. Tests on fake time need one in memory.
type Network interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
	Listen(addr string) (net.Listener, error)
}

type networkKey struct{}

// WithNetwork returns the context of a command that uses n.
func WithNetwork(ctx context.Context, n Network) context.Context {
	return context.WithValue(ctx, networkKey{}, n)
}

// networkOf returns nil for the system's network.
func networkOf(ctx context.Context) Network {
	n, _ := ctx.Value(networkKey{}).(Network)
	return n
}

// dialerOf returns nil for the system's network.
func dialerOf(ctx context.Context) func(context.Context, string) (net.Conn, error) {
	if network := networkOf(ctx); network != nil {
		return network.Dial
	}
	return nil
}

// listenOnLoopback makes an embedded node serve gRPC on a free port.
func listenOnLoopback(ctx context.Context, cfg node.Config) (_ node.Config, err error) {
	const addr = "127.0.0.1:0"
	network := networkOf(ctx)
	if network == nil {
		cfg.Listen = addr
		return cfg, nil
	}
	cfg.Listener, err = network.Listen(addr)
	return cfg, err
}
