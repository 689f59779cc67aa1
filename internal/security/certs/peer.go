package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Peer is the owner of a verified certificate.
type Peer struct {
	Name    string // of a node, NAME in wpd://node/NAME; otherwise the common name
	Node    bool
	Expires time.Time // a connection outlives its certificate

	leaf *x509.Certificate
}

// Subjects returns the names by which a token may stand for a client: its certificate's common
// name, DNS names and URIs.
func (p Peer) Subjects() (names []string) {
	if p.Name != "" {
		names = append(names, p.Name)
	}
	if p.leaf == nil {
		return names
	}
	names = append(names, p.leaf.DNSNames...)
	for _, u := range p.leaf.URIs {
		names = append(names, u.String())
	}
	for _, u := range writtenURIs(p.leaf) {
		if !slices.Contains(names, u) {
			names = append(names, u)
		}
	}
	return names
}

// PeerOf returns who is at the other end of a connection. It reports false if
// state is nil or the peer showed no verified certificate.
func PeerOf(state *tls.ConnectionState) (Peer, bool) {
	if state == nil || len(state.VerifiedChains) == 0 {
		return Peer{}, false
	}
	p := ownerOf(state.VerifiedChains[0][0])
	p.leaf = state.VerifiedChains[0][0]
	p.Expires = expiryOf(state.VerifiedChains)
	return p, true
}

// expiryOf returns when the last of the chains ends. A chain ends with the first of its
// certificates that expires.
func expiryOf(chains [][]*x509.Certificate) (last time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last) {
			last = first.NotAfter
		}
	}
	return last
}

func nodeURI(name string) *url.URL { return &url.URL{Scheme: "wpd", Host: "node", Path: "/" + name} }

func ownerOf(c *x509.Certificate) Peer {
	for _, u := range c.URIs {
		if name := strings.TrimPrefix(u.Path, "/"); name != "" && u.String() == nodeURI(name).String() {
			return Peer{Name: name, Node: true}
		}
	}
	return Peer{Name: c.Subject.CommonName}
}

// verify checks a chain, leaf first, against the authorities in roots.
func verify(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	switch {
	case len(chain) == 0:
		return nil, errors.New("no certificate was presented")
	case roots == nil: // x509 would take the system's
		return nil, errors.New("no certificate authority is configured")
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	chains, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
	if err != nil {
		return nil, fmt.Errorf("certificate %.64q, issued by %.64q: %w", ownerOf(chain[0]).Name, chain[0].Issuer.CommonName, err)
	}
	return chains, nil
}

// verifyNode is verify for a chain that must be a node's.
func (m material) verifyNode(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	chains, err := verify(chain, m.roots, usage)
	if err != nil {
		return err
	}
	if p := ownerOf(chain[0]); !p.Node {
		return fmt.Errorf("certificate %.64q is not a node's: it has no subject alternative name of the form %s", p.Name, nodeURI("NAME"))
	}
	return m.checkNotOfClients(chains)
}

// ErrClientCertificate marks the errors of Verified.
var ErrClientCertificate = errors.New("the client's certificate is not accepted")

// Verified returns the state of a connection that was accepted with
// [Source.ServerConfig], after checking the client's certificate against the
// ClientCAs of config. A client without a certificate is no error.
func Verified(c *Conn, config *tls.Config) (tls.ConnectionState, error) {
	state := c.ConnectionState()
	if len(state.PeerCertificates) == 0 || len(state.VerifiedChains) > 0 {
		return state, nil
	}
	var err error
	state.VerifiedChains, err = verify(state.PeerCertificates, config.ClientCAs, x509.ExtKeyUsageClientAuth)
	if err == nil && config.VerifyConnection != nil {
		err = config.VerifyConnection(state) // in the handshake, it saw no verified chain
	}
	if err != nil {
		state.VerifiedChains = nil
		return state, fmt.Errorf("%w: %w", ErrClientCertificate, err)
	}
	return state, nil
}
