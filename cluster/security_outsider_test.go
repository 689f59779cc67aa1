package cluster_test

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// replay is Raft's stream layer for an outsider who has a genuine hello.
type replay struct {
	net.Listener
	dial  certs.Dialer
	hello raftstream.Hello
}

func (r replay) Dial(addr raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	c, err := r.dial(context.Background(), string(addr))
	if err != nil {
		return nil, err
	}
	if _, err = c.Write(r.hello.Encode()); err == nil {
		_, err = raftstream.ReadHello(c)
	}
	if err != nil {
		_ = c.Close() // the peer has closed it
		return nil, err
	}
	return c, nil
}

// TestRaftNeedsNodeCertificate sends a leader's message with a far higher term. It has
// the hello of a real member, so only TLS keeps it out.
func TestRaftNeedsNodeCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithSecurity())
		ca, err := certs.LoadAuthority(c.Credential(""))
		require.NoError(t, err)
		leader := c.Leader()
		target, absent := c.Node((leader+1)%3), c.Node((leader+2)%3)

		// The leader says hello to whoever has the address and certificate of a member.
		c.Kill((leader + 2) % 3)
		source, err := certs.Load(certs.Files{
			Cert: c.Credential(absent.Name + ".crt"), Key: c.Credential(absent.Name + ".key"), CA: c.Credential("ca.crt"),
		}, certs.Node, nil)
		require.NoError(t, err)
		l, err := c.Net.Host(absent.Name).Listen(absent.Name + ":7071")
		require.NoError(t, err)
		conn, err := certs.Listen(l, source.NodeServerConfig, false).Accept()
		require.NoError(t, err)
		hello, err := raftstream.ReadHello(conn)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.NoError(t, l.Close())
		status, err := target.Node().Status(t.Context())
		require.NoError(t, err)
		hello.To = status.GetIdentity()

		host := c.Net.Host("outsider")
		send := func(dial certs.Dialer, term uint64) (uint64, error) {
			l, err := host.Listen("outsider:0")
			require.NoError(t, err)
			transport := raft.NewNetworkTransport(replay{l, dial, hello}, 0, time.Second, io.Discard)
			defer transport.Close()
			var answer raft.AppendEntriesResponse
			err = transport.AppendEntries("", raft.ServerAddress(target.Name+":7071"), &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("outsider"), Addr: []byte("outsider@outsider:1")},
				Term:      term,
			}, &answer)
			return answer.Term, err
		}
		presenting := func(p certs.Pair, err error) certs.Dialer {
			require.NoError(t, err)
			pair := tls.Certificate{}
			if p.Cert != nil {
				pair, err = tls.X509KeyPair(p.Cert, p.Key)
				require.NoError(t, err)
			}
			return certs.DialTLS(host.Dial, func() *tls.Config {
				config := source.NodeClientConfig()
				config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
				return config
			})
		}
		member := presenting(ca.Node("n9", nil, year))
		before, err := send(member, 0) // an old term is answered with the current one
		require.NoError(t, err)

		outsiders := map[string]certs.Dialer{
			"no TLS":            host.Dial,
			"no certificate":    presenting(certs.Pair{}, nil),
			"a client's":        presenting(ca.Client("n1", year)),
			"another authority": presenting(newAuthority(t).Node("n1", []string{"n1"}, year)),
			"expired":           presenting(ca.Node("n1", []string{"n1"}, time.Second)),
		}
		time.Sleep(2 * time.Second)
		for name, dial := range outsiders {
			_, err := send(dial, 1000)
			require.Error(t, err, name)
		}
		after, err := send(member, 0)
		require.NoError(t, err)
		require.Equal(t, before, after)
		require.Equal(t, leader, c.Leader())

		after, err = send(member, 1000)
		require.NoError(t, err)
		require.EqualValues(t, 1000, after, "the same message takes effect with a node's certificate")
	})
}

func keysOf(t *testing.T, file []byte) gossip.Encryption {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gossip.key")
	require.NoError(t, os.WriteFile(path, file, 0o600))
	keys, err := certs.LoadGossipKeys(path, nil)
	require.NoError(t, err)
	return gossip.Encryption{Keys: keys}
}

// join makes a new host introduce itself to each node by gossip.
func join(t *testing.T, c *testcluster.Cluster, name string, e gossip.Encryption) *gossip.Gossip {
	t.Helper()
	g, err := gossip.Open(gossip.Config{
		Network: c.Net.Host(name), Listen: name + ":7072", Heartbeat: time.Second, Logger: slog.New(slog.DiscardHandler), Encryption: e,
	})
	require.NoError(t, err)
	require.NoError(t, g.Start(name, gossip.Meta{GRPC: name + ":7070", Raft: name + ":7071"}))
	t.Cleanup(func() { require.NoError(t, g.Close()) })
	for _, node := range c.Names(c.All()...) {
		g.Contact(node + ":7072")
	}
	return g
}

// TestGossipNeedsKey tries streams and packets without the key. A cluster in the
// mode accept shows that the same messages are otherwise understood.
func TestGossipNeedsKey(t *testing.T) {
	for _, mode := range []string{node.TLSRequire, node.TLSAccept} {
		t.Run(mode, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3, testcluster.WithSecurity(), inModes([]string{mode, mode, mode}))
				open := mode == node.TLSAccept

				require.Empty(t, join(t, c, "wrong-key", keysOf(t, certs.NewGossipKey())).Nodes())
				require.Equal(t, open, len(join(t, c, "no-key", gossip.Encryption{}).Nodes()) > 0)
				key := keysOf(t, read(t, c.Credential("gossip.key")))
				key.AcceptPlain = open
				known := map[string]bool{}
				for _, n := range join(t, c, "observer", key).Nodes() { // all that the nodes know
					known[n.Identity] = true
				}
				require.False(t, known["wrong-key"])
				require.Equal(t, open, known["no-key"])
				require.GreaterOrEqual(t, len(known), 3)

				packets, err := c.Net.Host("pinger").ListenPacket("pinger:7072")
				require.NoError(t, err)
				defer packets.Close()
				const ping = "\xf4\x0dwpd.gossip.v1" + "\x00" + "\x81\xa5SeqNo\x07" // label, type, MessagePack
				_, err = packets.WriteTo([]byte(ping), &net.UDPAddr{IP: c.Net.Host("n1").IP(), Port: 7072})
				require.NoError(t, err)
				require.NoError(t, packets.SetReadDeadline(time.Now().Add(time.Second)))
				_, _, err = packets.ReadFrom(make([]byte, 1400))
				require.Equal(t, open, err == nil, "the answer to a plain ping: %v", err)
			})
		})
	}
}
