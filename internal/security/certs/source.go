package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// Files names PEM files. Cert and Key go together; each may be empty.
type Files struct {
	Cert string // the leaf, then any intermediates
	Key  string
	CA   string // one or more authorities
	// ClientCA has further authorities, which cannot issue a node's certificate.
	ClientCA string
}

// Role is what a certificate is loaded for.
type Role int

const (
	// Client dials nodes. It may have no certificate.
	Client Role = iota
	// Server is a node that runs alone, so any server certificate will do.
	Server
	// Node is a member of a cluster. CA must vouch for its certificate as a node's.
	Node
)

// Source makes TLS configurations from files, which it reads again when they
// change. A configuration is for one connection. Safe for concurrent use.
type Source struct{ files reloaded[material] }

type material struct {
	pair    *tls.Certificate // nil: none
	roots   *x509.CertPool   // nil: none
	expires time.Time        // of pair

	clientsOnly []*x509.Certificate // of Files.ClientCA
	clientRoots *x509.CertPool      // these and roots; nil: none
}

// Load reads the files and checks that they suit the role. logger, which may be
// nil, hears of reloads.
func Load(f Files, role Role, logger *slog.Logger) (*Source, error) {
	switch {
	case (f.Cert == "") != (f.Key == ""):
		return nil, errors.New("a TLS certificate and its key go together, but only one is given")
	case f.Cert == "" && role != Client:
		return nil, errors.New("TLS needs a certificate and its key")
	case f.CA == "" && role == Node:
		return nil, errors.New("TLS in a cluster needs the certificate of the authority that issues the nodes' certificates")
	}
	files, err := newReloader(logger, func(b [][]byte) (material, error) { return f.parse(role, b[0], b[1], b[2], b[3]) }, f.Cert, f.Key, f.CA, f.ClientCA)
	if err != nil {
		return nil, err
	}
	return &Source{files}, nil
}

func (f Files) parse(role Role, cert, key, ca, clientCA []byte) (m material, err error) {
	if f.CA != "" {
		if m.roots = x509.NewCertPool(); !m.roots.AppendCertsFromPEM(ca) {
			return m, fmt.Errorf("%s holds no certificate in PEM format; want that of an authority", f.CA)
		}
	}
	m.clientRoots = m.roots
	if f.ClientCA != "" {
		if err := m.addClientAuthorities(f.ClientCA, clientCA); err != nil {
			return m, err
		}
	}
	if f.Cert == "" {
		return m, nil
	}
	var chain []*x509.Certificate
	if m.pair, chain, err = parsePair(cert, key); err != nil {
		return m, fmt.Errorf("%s with %s: %w", f.Cert, f.Key, err)
	}
	// The verified chains have the authority too, and lack what the file has in excess.
	chains, err := verify(chain, m.roots, x509.ExtKeyUsageAny)
	if err != nil { // a single node's certificate need not come from the authority of its clients
		chains = [][]*x509.Certificate{chain}
	}
	m.expires = expiryOf(chains)
	if role != Node {
		return m, nil
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := m.verifyNode(chain, usage); err != nil {
			return m, fmt.Errorf("%s must be a node's certificate from an authority in %s, for serverAuth and clientAuth: %w", f.Cert, f.CA, err)
		}
	}
	return m, nil
}

// parsePair parses a certificate that is valid now, and its key.
func parsePair(cert, key []byte) (*tls.Certificate, []*x509.Certificate, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, nil, err
	}
	chain := make([]*x509.Certificate, len(pair.Certificate))
	for i, der := range pair.Certificate {
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			return nil, nil, err
		}
	}
	switch pair.Leaf = chain[0]; {
	case time.Now().After(pair.Leaf.NotAfter):
		return nil, nil, fmt.Errorf("the certificate expired at %s", pair.Leaf.NotAfter.Format(time.RFC3339))
	case time.Now().Before(pair.Leaf.NotBefore):
		return nil, nil, fmt.Errorf("the certificate is not valid before %s", pair.Leaf.NotBefore.Format(time.RFC3339))
	}
	return &pair, chain, nil
}

// Leaf returns the current certificate. The source must have one.
func (s *Source) Leaf() *x509.Certificate { return s.files.get().pair.Leaf }

// Expires returns when the current certificate stops being accepted, because it or one of its
// issuers expires. The source must have one.
func (s *Source) Expires() time.Time { return s.files.get().expires }

// Reload reads the files now. After an error the previous credentials stay in use.
func (s *Source) Reload() error { return s.files.reload() }

// ClientConfig returns base, which may be nil, with the authorities and the
// certificate of the files.
func (s *Source) ClientConfig(base *tls.Config) *tls.Config {
	c, m := base.Clone(), s.files.get()
	if c == nil {
		c = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	if m.roots != nil {
		c.RootCAs = m.roots
	}
	if m.pair != nil {
		// With Certificates, crypto/tls would silently withhold a certificate of an
		// authority that the server does not name, and hide the cause of the refusal.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.pair, nil }
	}
	return c
}

// ServerConfig is for a listener that clients use. A client may present a
// certificate, which the handshake verifies.
func (s *Source) ServerConfig() *tls.Config {
	m := s.files.get()
	c := &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*m.pair}}
	if m.clientRoots != nil {
		c.ClientCAs, c.ClientAuth = m.clientRoots, tls.VerifyClientCertIfGiven
	}
	if len(m.clientsOnly) > 0 {
		c.VerifyConnection = m.refuseFalseNode
	}
	return c
}

// NodeServerConfig is for a listener that admits only nodes.
func (s *Source) NodeServerConfig() *tls.Config {
	c, m := s.ServerConfig(), s.files.get()
	c.ClientCAs = m.roots
	c.ClientAuth = tls.RequireAnyClientCert
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return m.verifyNode(state.PeerCertificates, x509.ExtKeyUsageClientAuth)
	}
	return c
}

// NodeClientConfig is for a node that dials another. It requires a node's
// certificate in place of a host name: all nodes are trusted alike, and they reach
// each other at addresses that change, such as those of pods.
func (s *Source) NodeClientConfig() *tls.Config {
	c, m := s.ClientConfig(nil), s.files.get()
	c.InsecureSkipVerify = true // VerifyConnection verifies the chain
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return m.verifyNode(state.PeerCertificates, x509.ExtKeyUsageServerAuth)
	}
	return c
}
