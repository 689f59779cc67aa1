package certs

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNoClientAuthorityMakesANode(t *testing.T) {
	authority := func(name string, by *Authority) *Authority {
		p := must(issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, KeyUsage: x509.KeyUsageCertSign}, time.Hour, by))
		return must(authorityOf(p.Cert, p.Key))
	}
	nodeOf := func(ca *Authority) tls.ConnectionState {
		p := must(ca.Node("n2", nil, time.Hour))
		_, chain, err := parsePair(slices.Concat(p.Cert, ca.Cert), p.Key)
		require.NoError(t, err)
		return tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	}
	company := authority("company", nil)
	nodes := authority("nodes", company)
	f := filesOf(t, must(nodes.Node("n1", nil, time.Hour)), nodes)
	for name, clients := range map[string]*Authority{"unrelated": authority("other", nil), "above": company, "below": authority("team", nodes)} {
		f.ClientCA = filesOf(t, clients.Pair, clients).CA
		source := must(Load(f, Node, nil))
		for _, config := range []*tls.Config{source.ServerConfig(), source.NodeServerConfig(), source.NodeClientConfig()} {
			require.NoError(t, config.VerifyConnection(nodeOf(nodes)), name)
			require.Error(t, config.VerifyConnection(nodeOf(clients)), name)
		}
	}
	for cause, file := range map[string]string{"trusted only for clients": f.CA, "holds no certificate": f.Key} {
		f.ClientCA = file
		_, err := Load(f, Node, nil)
		require.ErrorContains(t, err, cause)
	}
}
