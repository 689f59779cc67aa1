package connect

import (
	"context"
	"errors"
	"net"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/test/bufconn"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
)

// ClientAndAdmin is Client and Admin at once. They share an embedded node, which can be opened only once.
func ClientAndAdmin(cmd *cobra.Command) (context.Context, *wpd.Client, *client.Admin, func() error, error) {
	var dialAdmin func(context.Context) (*client.Admin, error)
	ctx, c, done, err := connect(cmd, func(t Target, ctx context.Context) (*wpd.Client, error) {
		dialAdmin = t.DialAdmin
		return t.Dial(ctx)
	}, func(t Target, ctx context.Context) (*node.Node, func() error, error) {
		listener := inProcessListener{bufconn.Listen(1 << 20)}
		n, err := t.open(ctx, node.Config{Listener: listener})
		if err != nil {
			return nil, nil, err
		}
		dialAdmin = listener.dialAdmin
		return n, n.Close, nil
	})
	if err != nil {
		return nil, nil, nil, nil, err
	}
	admin, err := dialAdmin(ctx)
	if err != nil {
		return nil, nil, nil, nil, errors.Join(err, done())
	}
	return ctx, c, admin, func() error { return errors.Join(admin.Close(), done()) }, nil
}

// inProcessListener lets a command reach its embedded node over gRPC. A port would let every other
// user of the machine do the same, for as long as the command runs.
type inProcessListener struct{ *bufconn.Listener }

// Addr is recorded with the node's boot. Nothing answers at port 0.
func (inProcessListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func (l inProcessListener) dialAdmin(ctx context.Context) (*client.Admin, error) {
	return client.DialAdmin(ctx, client.Config{
		Addrs:  []string{l.Addr().String()},
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) },
	})
}
