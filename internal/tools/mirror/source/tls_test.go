package source_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/wpd-io/wpd/internal/tools/mirror/source"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// selfSigned returns a certificate for a host, which is its own authority.
func selfSigned(name string) tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour)}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

func inPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// handshake connects to a broker under a host name, and returns the name in the client's certificate.
func handshake(t *testing.T, properties, host string, broker tls.Certificate) (string, error) {
	t.Helper()
	c, _ := clientOf(t, "security.protocol=SSL\n"+properties)
	config := c.OptValue(kgo.DialTLSConfig).(*tls.Config).Clone()
	config.ServerName = host
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close() //nolint:errcheck // nothing is lost
	dialed := must(net.Dial("tcp", listener.Addr().String()))
	defer dialed.Close() //nolint:errcheck // nothing is lost
	server := tls.Server(must(listener.Accept()), &tls.Config{Certificates: []tls.Certificate{broker}, ClientAuth: tls.RequestClientCert})
	defer server.Close() //nolint:errcheck // nothing is lost
	served := make(chan error, 1)
	go func() { served <- server.Handshake() }()
	if err := tls.Client(dialed, config).Handshake(); err != nil {
		return "", err
	}
	require.NoError(t, <-served)
	if peers := server.ConnectionState().PeerCertificates; len(peers) > 0 {
		return peers[0].Subject.CommonName, nil
	}
	return "", nil
}

func TestKeyAndTrustStores(t *testing.T) {
	broker, alice := selfSigned("broker"), selfSigned("alice")
	ca, certificate := inPEM("CERTIFICATE", broker.Leaf.Raw), inPEM("CERTIFICATE", alice.Leaf.Raw)
	keyDER := must(x509.MarshalPKCS8PrivateKey(alice.PrivateKey))
	key := inPEM("PRIVATE KEY", keyDER)
	encrypted := inPEM("ENCRYPTED PRIVATE KEY", must(pkcs8.MarshalPrivateKey(alice.PrivateKey, []byte("right"), nil)))

	store := keystore.New()
	require.NoError(t, store.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{Certificate: keystore.Certificate{Type: "X509", Content: broker.Leaf.Raw}}))
	entry := keystore.PrivateKeyEntry{PrivateKey: keyDER, CertificateChain: []keystore.Certificate{{Type: "X509", Content: alice.Leaf.Raw}}}
	require.NoError(t, store.SetPrivateKeyEntry("alice", entry, []byte("right")))
	var b bytes.Buffer
	require.NoError(t, store.Store(&b, []byte("store")))
	jks := file(t, b.String())
	p12 := file(t, string(must(pkcs12.Modern.Encode(alice.PrivateKey, alice.Leaf, nil, "right"))))
	trustP12 := file(t, string(must(pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{broker.Leaf}, "right"))))
	continued := func(text string) string { return strings.ReplaceAll(strings.TrimSpace(text), "\n", " \\\n  ") }

	for name, lines := range map[string][]string{
		"JKS":    {"ssl.truststore.location=" + jks, "ssl.keystore.location=" + jks, "ssl.keystore.password=store", "ssl.key.password=right"},
		"PKCS12": {"ssl.truststore.location=" + trustP12, "ssl.truststore.password=right", "ssl.keystore.location=" + p12, "ssl.keystore.password=right"},
		"PEM store": {
			"ssl.keystore.type=PEM", "ssl.truststore.location=" + file(t, ca), "ssl.keystore.location=" + file(t, ca+encrypted+certificate), "ssl.key.password=right",
		},
		"PEM in the file": {"ssl.truststore.certificates=" + continued(ca), "ssl.keystore.key=" + continued(key), "ssl.keystore.certificate.chain=" + continued(certificate)},
		"librdkafka": {
			"ssl.ca.location=" + filepath.Dir(file(t, ca)), "ssl.certificate.location=" + file(t, certificate), "ssl.key.location=" + file(t, encrypted), "ssl.key.password=right",
		},
	} {
		t.Run(name, func(t *testing.T) {
			properties := strings.Join(lines, "\n")
			client, err := handshake(t, properties, "broker", broker)
			require.NoError(t, err)
			require.Equal(t, "alice", client)
			_, err = handshake(t, properties, "broker", selfSigned("broker"))
			require.ErrorContains(t, err, "unknown authority")
			if wrong := strings.ReplaceAll(properties, "=right", "=hunter2"); wrong != properties {
				_, _, err := source.Options([]string{"b"}, file(t, "security.protocol=SSL\n"+wrong))
				require.ErrorContains(t, err, "is wrong")
				require.NotContains(t, err.Error(), "hunter2")
			}
		})
	}
}

func TestHostNameVerification(t *testing.T) {
	broker := selfSigned("broker")
	trust := "ssl.ca.location=" + file(t, inPEM("CERTIFICATE", broker.Leaf.Raw)) + "\n"
	_, err := handshake(t, trust, "other", broker)
	require.ErrorContains(t, err, "not other")
	for _, off := range []string{"", "none"} {
		properties := trust + "ssl.endpoint.identification.algorithm=" + off
		_, err = handshake(t, properties, "other", broker)
		require.NoError(t, err)
		_, err = handshake(t, properties, "other", selfSigned("other"))
		require.ErrorContains(t, err, "unknown authority", "the chain is still verified")
	}
}
