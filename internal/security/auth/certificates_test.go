package auth

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"log/slog"
	"net/url"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/certs"
)

func peerWith(t *testing.T, template *x509.Certificate) certs.Peer {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template.NotAfter = time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	leaf, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	peer, _ := certs.PeerOf(&tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{leaf}}})
	return peer
}

func TestTheNamesOfACertificate(t *testing.T) {
	peer := peerWith(t, &x509.Certificate{URIs: []*url.URL{{Scheme: "SPIFFE", Host: "example.com", Path: "/Up"}}})
	require.ElementsMatch(t, []string{"SPIFFE://example.com/Up", "spiffe://example.com/Up"}, peer.Subjects())
	require.NotContains(t, unmappedError{peer}.Error(), "only the last")

	commonName := asn1.ObjectIdentifier{2, 5, 4, 3}
	peer = peerWith(t, &x509.Certificate{Subject: pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{{Type: commonName, Value: "Users"}, {Type: commonName, Value: "alice"}}}})
	require.Equal(t, []string{"alice"}, peer.Subjects())
	require.ErrorContains(t, unmappedError{peer}, "only the last")
}

func TestRefusedCredentialsAreExplainedAndCounted(t *testing.T) {
	a, err := New(Config{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, a.Close()) }()
	for reason, c := range map[string]Credentials{
		"has no common name":    {Certificate: peerWith(t, &x509.Certificate{Subject: pkix.Name{Organization: []string{"Shop"}}})},
		"is not accepted":       {CertificateFault: certs.ErrClientCertificate},
		"unknown token":         {Authorization: "Bearer wrong", CertificateFault: certs.ErrClientCertificate},
		"no client certificate": {},
	} {
		_, err := a.Begin(t.Context(), "kafka/Connect", c)
		require.ErrorContains(t, err, reason)
	}
	_, err = (&PasswordLogin{a: a}).Finish(t.Context(), false)
	require.ErrorIs(t, err, errWrongPassword)

	registry := prometheus.NewRegistry()
	registry.MustRegister(a.Collectors()...)
	families, err := registry.Gather()
	require.NoError(t, err)
	counts := map[string]float64{}
	for _, m := range families[0].GetMetric() {
		counts[m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
	}
	require.Equal(t, map[string]float64{"link": 0, "certificate": 2, "token": 1, "password": 1, "none": 1}, counts)
}
