package cluster

import (
	"crypto/tls"
	"net"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// Security protects Raft's connections and gossip. Its functions are called repeatedly, so
// that credentials can change while the member runs.
type Security struct {
	// ServerTLS and ClientTLS configure one incoming or outgoing Raft connection.
	// Both must verify that the peer is a node. nil: no TLS.
	ServerTLS, ClientTLS func() *tls.Config
	// GossipKeys returns at least one AES key. The first encrypts, and all decrypt.
	// nil: gossip is not encrypted.
	GossipKeys func() [][]byte
	// AcceptPlain also accepts unencrypted connections and gossip. SendPlain leaves outgoing
	// ones unencrypted. Together they let a running cluster turn on security one member at a
	// time.
	AcceptPlain, SendPlain bool
}

func (s *Security) listener(l net.Listener) net.Listener {
	if s == nil || s.ServerTLS == nil {
		return l
	}
	return certs.Listen(l, s.ServerTLS, s.AcceptPlain)
}

func (s *Security) dialer(dial certs.Dialer) certs.Dialer {
	if s == nil || s.ClientTLS == nil || s.SendPlain {
		return dial
	}
	return certs.DialTLS(dial, s.ClientTLS)
}

func (s *Security) gossip() gossip.Encryption {
	if s == nil {
		return gossip.Encryption{}
	}
	return gossip.Encryption{Keys: s.GossipKeys, AcceptPlain: s.AcceptPlain, SendPlain: s.SendPlain}
}
