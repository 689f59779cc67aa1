package connect

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/rpc/client"
)

// Admin is Client for a server's administration API. A
// node in this process is asked through a listener on the loopback.
func Admin(cmd *cobra.Command) (ctx context.Context, a *client.Admin, done func() error, err error) {
	t, err := TargetOf(cmd)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel := t.Context(cmd.Context())
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	closeNode := func() error { return nil }
	if t.Bucket != "" {
		t.warnOfIgnoredSettings(cmd)
		cfg, err := listenOnLoopback(ctx, t.settings)
		if err != nil {
			return nil, nil, nil, err
		}
		n, closer, err := openFor(ctx, t, cmd, cfg)
		if err != nil {
			return nil, nil, nil, err
		}
		t.Addrs, closeNode = n.Addr().String(), closer
	}
	if a, err = t.DialAdmin(ctx); err != nil {
		return nil, nil, nil, errors.Join(err, closeNode())
	}
	return ctx, a, func() error {
		defer cancel()
		return errors.Join(a.Close(), closeNode())
	}, nil
}

// DialAdmin connects to the admin side of a server.
func (t Target) DialAdmin(ctx context.Context) (*client.Admin, error) {
	dialing, cancel := context.WithTimeout(ctx, dialWait)
	defer cancel()
	a, err := client.DialAdmin(dialing, t.ClientConfig(ctx))
	return a, t.unreachable(err)
}

// List is the addresses, one by one.
func (t Target) List() (addrs []string) {
	for addr := range strings.SplitSeq(t.Addrs, ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// AdminAt connects to the admin service of exactly one server, without credentials.
func AdminAt(ctx context.Context, addr string) (*client.Admin, error) {
	return client.DialAdmin(ctx, ConfigAt(ctx, addr))
}

// ConfigAt configures a client of exactly one server, without credentials.
func ConfigAt(ctx context.Context, addr string) client.Config {
	return client.Config{Addrs: []string{addr}, Dialer: dialerOf(ctx)}
}

// AddServerFlags adds the flags of commands that are about a server and nothing
// else.
func AddServerFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSlice("addr", nil, "server address, HOST:PORT (default $"+AddrEnv+", or else "+AddrDefault+")")
	f.Duration("timeout", 0, "give up after this long (0: never)")
	AddCredentialFlags(cmd)
}
