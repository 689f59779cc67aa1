package connect

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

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
		listener := newInProcessListener()
		cfg := t.settings
		cfg.Listener = listener
		n, closer, err := openFor(ctx, t, cmd, cfg)
		if err != nil {
			return nil, nil, err
		}
		dialAdmin = func(ctx context.Context) (*client.Admin, error) {
			return client.DialAdmin(ctx, client.Config{Addrs: []string{listener.Addr().String()}, Dialer: listener.dial})
		}
		return n, closer, nil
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

// WithClientAndAdmin connects, runs, and closes.
func WithClientAndAdmin(cmd *cobra.Command, run func(context.Context, *wpd.Client, *client.Admin) error) error {
	ctx, c, admin, done, err := ClientAndAdmin(cmd)
	if err != nil {
		return err
	}
	return errors.Join(run(ctx, c, admin), done())
}
