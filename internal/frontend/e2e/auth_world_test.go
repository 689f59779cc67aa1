package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/testcluster"
)

// world is a secured cluster. Its context ends after some minutes, so that a call that
// waits for ever fails its test.
type world struct {
	*testcluster.Cluster
	t   *testing.T
	ctx context.Context
}

func newWorld(t *testing.T, nodes int, opts ...testcluster.Option) *world {
	c := testcluster.New(t, nodes, append(opts, testcluster.WithSecurity())...)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return &world{c, t, ctx}
}

func (w *world) read(file string) string {
	b, err := os.ReadFile(file)
	require.NoError(w.t, err)
	return strings.TrimSpace(string(b))
}

func (w *world) root() string { return w.read(w.Credential("root.token")) }

// token creates a token and returns its secret.
func (w *world) token(name string, c wpd.TokenConfig, allow ...string) string {
	w.t.Helper()
	c.Allow = allow
	_, secret, err := w.Client().CreateToken(w.ctx, name, c)
	require.NoError(w.t, err)
	return secret
}

// log creates a log that n1 writes.
func (w *world) log(name string) *wpd.Log {
	w.t.Helper()
	log, err := w.Client().Create(w.ctx, name, wpd.LogConfig{})
	require.NoError(w.t, err)
	_, err = w.Node(0).Node().MoveLog(w.ctx, name, "n1")
	require.NoError(w.t, err)
	return log
}

// dial connects a client that can reach only one node, which so has to forward.
func (w *world) dial(at int, opts ...wpd.Option) (*wpd.Client, error) {
	only := w.Node(at).Addr()
	c, err := wpd.Dial(w.ctx, only, append(opts, wpd.WithTLSCA(w.Credential("ca.crt")), wpd.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != only {
			return nil, errors.New("no route")
		}
		return w.Net.Host("app").Dial(ctx, addr)
	}))...)
	if err == nil {
		w.t.Cleanup(func() { _ = c.Close() }) // the test has checked its appends
	}
	return c, err
}

func (w *world) client(at int, secret string) *wpd.Client {
	w.t.Helper()
	c, err := w.dial(at, wpd.WithToken(secret))
	require.NoError(w.t, err)
	return c
}

func (w *world) writer(c *wpd.Client, name string) *wpd.Writer {
	w.t.Helper()
	log, err := c.Log(w.ctx, name)
	require.NoError(w.t, err)
	writer, err := log.Writer(w.ctx)
	require.NoError(w.t, err)
	return writer
}

// conn is a gRPC connection with TLS and no certificate.
func (w *world) conn(at int) *grpc.ClientConn {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	require.True(w.t, config.RootCAs.AppendCertsFromPEM([]byte(w.read(w.Credential("ca.crt")))))
	cc, err := rpc.Connect(w.Node(at).Addr(), certs.DialTLS(w.Net.Host("app").Dial, func() *tls.Config { return config }, "h2"),
		rpc.Tries{PauseMin: time.Second, PauseMax: time.Second, Timeout: time.Second})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { require.NoError(w.t, cc.Close()) })
	return cc
}

func with(ctx context.Context, secret string) context.Context {
	if secret == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+secret)
}
