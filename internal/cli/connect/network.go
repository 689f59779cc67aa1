package connect

import (
	"context"
	"net"

	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/node"
)

// Network replaces the system's network for the gRPC connections of a command. Tests on fake time need one in memory.
type Network interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
	Listen(addr string) (net.Listener, error)
}

// Wiring is what the nodes and clients of a command use in place of the defaults. cobra passes nothing but a context
// on to a command, so it travels there.
type Wiring struct {
	Network        Network              // nil: the system's
	TracerProvider trace.TracerProvider // nil: no traces
}

type wiringKey struct{}

// WithWiring returns the context of a command that uses w.
func WithWiring(ctx context.Context, w Wiring) context.Context {
	return context.WithValue(ctx, wiringKey{}, w)
}

// WiringOf returns what WithWiring was given, or the zero value.
func WiringOf(ctx context.Context) Wiring {
	w, _ := ctx.Value(wiringKey{}).(Wiring)
	return w
}

// dialerOf returns nil for the system's network.
func dialerOf(ctx context.Context) func(context.Context, string) (net.Conn, error) {
	if network := WiringOf(ctx).Network; network != nil {
		return network.Dial
	}
	return nil
}

// listenOnLoopback makes an embedded node serve gRPC on a free port.
func listenOnLoopback(ctx context.Context, cfg node.Config) (_ node.Config, err error) {
	const addr = "127.0.0.1:0"
	network := WiringOf(ctx).Network
	if network == nil {
		cfg.Listen = addr
		return cfg, nil
	}
	cfg.Listener, err = network.Listen(addr)
	return cfg, err
}
