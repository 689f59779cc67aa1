package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
)

// addClientAuthorities makes m trust the authorities of a PEM file for clients only.
func (m *material) addClientAuthorities(path string, content []byte) error {
	m.clientRoots = x509.NewCertPool()
	if m.roots != nil {
		m.clientRoots = m.roots.Clone()
	}
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		m.clientRoots.AddCert(c)
		m.clientsOnly = append(m.clientsOnly, c)
	}
	if len(m.clientsOnly) == 0 {
		return fmt.Errorf("%s holds no certificate in PEM format; want that of an authority", path)
	}
	return nil
}

// checkNotOfClients refuses the verified chains of a node's certificate if an authority for clients is in
// one. That happens if it is also among the nodes' authorities, or was issued by one of them.
func (m material) checkNotOfClients(chains [][]*x509.Certificate) error {
	for _, c := range slices.Concat(chains...) {
		sameKey := func(ca *x509.Certificate) bool {
			return bytes.Equal(ca.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
		}
		if slices.ContainsFunc(m.clientsOnly, sameKey) {
			return fmt.Errorf("certificate %.64q is a node's, but its authority %.64q is trusted only for clients", ownerOf(chains[0][0]).Name, c.Subject.CommonName)
		}
	}
	return nil
}

// refuseFalseNode refuses a verified client that has a node's URI from an authority that is not the nodes'. So
// the URI in any verified certificate makes a node, and PeerOf need not know the authorities.
func (m material) refuseFalseNode(state tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 || !ownerOf(state.PeerCertificates[0]).Node {
		return nil
	}
	if err := m.verifyNode(state.PeerCertificates, x509.ExtKeyUsageClientAuth); err != nil {
		return fmt.Errorf("only the nodes' authority may issue a node's URI: %w", err)
	}
	return nil
}
