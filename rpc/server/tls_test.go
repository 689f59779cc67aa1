package server_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// pki is a directory with an authority, the node n1, and two clients: app, and
// brief, whose certificate lasts a minute.
type pki string

func newPKI(t testing.TB) pki {
	dir := t.TempDir()
	ca, err := certs.NewAuthority(time.Hour)
	require.NoError(t, err)
	require.NoError(t, ca.Write(dir, "ca"))
	pair, err := ca.Node("n1", []string{"node"}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, pair.Write(dir, "n1"))
	for name, lifetime := range map[string]time.Duration{"app": time.Hour, "brief": time.Minute} {
		pair, err := ca.Client(name, lifetime)
		require.NoError(t, err)
		require.NoError(t, pair.Write(dir, name))
	}
	return pki(dir)
}

// files are those of the owner of a certificate; "" has none.
func (p pki) files(owner string) certs.Files {
	f := certs.Files{CA: filepath.Join(string(p), "ca.crt")}
	if owner != "" {
		f.Cert, f.Key = filepath.Join(string(p), owner+".crt"), filepath.Join(string(p), owner+".key")
	}
	return f
}

func (p pki) server() (func() *tls.Config, error) {
	source, err := certs.Load(p.files("n1"), certs.Node, nil)
	if err != nil {
		return nil, err
	}
	return source.ServerConfig, nil
}

func clientTLS(t testing.TB, f certs.Files) func() *tls.Config {
	source, err := certs.Load(f, certs.Client, nil)
	require.NoError(t, err)
	return func() *tls.Config { return source.ClientConfig(nil) }
}

func (s *served) dialer(ctx context.Context, _ string) (net.Conn, error) { return s.dial(ctx) }

// behind returns the same server for clients that use TLS.
func (s *served) behind(f certs.Files) *served {
	dial, secured := certs.DialTLS(s.dialer, clientTLS(s.t, f), "h2"), *s
	secured.dial = func(ctx context.Context) (net.Conn, error) { return dial(ctx, "node:1") }
	return &secured
}

// serveTLS starts a server in memory. GetTail answers 1 to a plain caller, 2 to one
// without a certificate, 3 to the client app and 4 to the node n1.
func serveTLS(t *testing.T, c server.Config) (*served, pki) {
	p := newPKI(t)
	var err error
	c.TLS, err = p.server()
	require.NoError(t, err)
	c.Register = peer.Register(clusterID, &leader{})
	c.Logs = &script{tail: func(ctx context.Context, _ fragment.LogID, _ api.Level) (fragment.LSN, error) {
		from, _ := grpcpeer.FromContext(ctx)
		info, ok := from.AuthInfo.(credentials.TLSInfo)
		if !ok {
			return 1, nil
		}
		who, _ := certs.PeerOf(&info.State)
		who = certs.Peer{Name: who.Name, Node: who.Node}
		return map[certs.Peer]fragment.LSN{{}: 2, {Name: "app"}: 3, {Name: "n1", Node: true}: 4}[who], nil
	}}
	return serve(t, c), p
}

func TestHandlersSeeThePeer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, p := serveTLS(t, server.Config{AllowPlain: true})
		for i, via := range []*served{s, s.behind(p.files("")), s.behind(p.files("app")), s.behind(p.files("n1"))} {
			tail, err := via.logs().GetTail(t.Context(), &logv1.GetTailRequest{LogId: 1})
			require.NoError(t, err)
			require.EqualValues(t, i+1, tail.GetTailLsn())
		}
	})
}

func TestPeerCallsNeedNodeCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, p := serveTLS(t, server.Config{})
		require.NoError(t, renew(t, s.behind(p.files("n1")).follower()))
		foreign := newPKI(t).files("n1")
		foreign.CA = p.files("").CA
		for name, via := range map[string]*served{
			"plain": s, "no certificate": s.behind(p.files("")), "a client's": s.behind(p.files("app")), "another authority": s.behind(foreign),
		} {
			require.Error(t, renew(t, via.follower()), name)
		}
	})
}

// TestDialNamesTheCause: each mistake ends a dial at once, with its cause.
func TestDialNamesTheCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, p := serveTLS(t, server.Config{})
		other := newPKI(t)
		foreign := other.files("app")
		foreign.CA = p.files("").CA
		good, brief := clientTLS(t, p.files("")), clientTLS(t, p.files("brief"))
		time.Sleep(2 * time.Minute)
		fails := func(s *served, addr string, config func() *tls.Config, cause string) {
			t.Helper()
			start := time.Now()
			_, err := client.Dial(t.Context(), client.Config{Addrs: []string{addr}, Dialer: s.dialer, TLS: config})
			require.ErrorIs(t, err, api.ErrNotAllowed)
			require.NotErrorIs(t, err, api.ErrUnavailable)
			require.Regexp(t, cause, err.Error())
			require.Less(t, time.Since(start), time.Second)
		}
		fails(s, "node:1", nil, "requires TLS")
		fails(serve(t, server.Config{Logs: &script{}}), "node:1", good, "does not use TLS")
		fails(s, "other:1", good, "server's certificate.*valid for node, not other")
		fails(s, "node:1", clientTLS(t, other.files("")), "server's certificate.*unknown authority")
		fails(s, "node:1", clientTLS(t, foreign), `client's certificate.*"app".*unknown authority`)
		fails(s, "node:1", brief, `client's certificate.*"brief".*expired`)
		fails(s, "node:1", func() *tls.Config { return &tls.Config{MaxVersion: tls.VersionTLS12} }, "protocol version")
		time.Sleep(time.Hour)
		fails(s, "node:1", good, "server's certificate.*expired")
	})
}

// TestHandshakesAreBounded: a handshake takes a connection's slot, ends at the deadline
// and cannot be large. Nodes get in while clients hold all slots.
func TestHandshakesAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, p := serveTLS(t, server.Config{Limits: server.Limits{Connections: 5, HandshakeTimeout: 10 * time.Second}})
		begin := func(data string) net.Conn {
			c, err := s.dial(t.Context())
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() })
			_, err = io.WriteString(c, data)
			require.NoError(t, err)
			return c
		}
		connections := func(after time.Duration) float64 {
			time.Sleep(after)
			return s.metric("wpd_rpc_connections")
		}
		for range 20 {
			begin("\x16\x03\x01\x02\x00\x01")
		}
		require.EqualValues(t, 5, connections(2*time.Second))
		require.EqualValues(t, 15, s.metric("wpd_rpc_refused_connections_total"))
		late := s.behind(p.files("app")).raw(false)
		late.isClosed()
		node := s.behind(p.files("n1")).follower()
		require.NoError(t, renew(t, node))
		require.NoError(t, node.Close())
		require.Zero(t, connections(9*time.Second))
		require.EqualValues(t, 5, s.metric("wpd_rpc_failed_handshakes_total"))

		record := "\x16\x03\x01\x40\x00\x01\x00\xff\xff" + strings.Repeat("x", 16<<10-4) // of a ClientHello of 64 KiB
		begin(strings.Repeat(record, 3))
		require.Zero(t, connections(time.Second))

		s.raw(false) // a plain client is told why, but does not keep its slot
		require.EqualValues(t, 1, connections(time.Second))
		require.Zero(t, connections(10*time.Second))
	})
}

// siegeTLSEnv names the pki of a besieged server that uses TLS.
const siegeTLSEnv = "WPD_TEST_SIEGE_TLS"

// TestLimitsBehindTLS repeats the tests of misbehaving HTTP/2 clients over TLS.
func TestLimitsBehindTLS(t *testing.T) {
	t.Setenv(siegeTLSEnv, string(newPKI(t)))
	t.Run("header flood", TestHeaderFlood)
	for name, test := range map[string]func(*testing.T){
		"giant frames": TestGiantFrames, "lying lengths": TestLyingLengths, "half messages": TestHalfMessages,
		"rapid resets": TestRapidResets, "half-open streams": TestHalfOpenStreams, "deaf readers": TestDeafReaders,
	} {
		t.Run(name, func(t *testing.T) {
			testenv.FullOnly(t, "repeats a test of the plain server")
			test(t)
		})
	}
}

func siegePKI() (pki, bool) {
	dir, ok := os.LookupEnv(siegeTLSEnv)
	return pki(dir), ok
}
