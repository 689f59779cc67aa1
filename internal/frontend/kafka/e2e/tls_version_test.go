package e2e

import (
	"crypto/tls"
	"net"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestOlderTLSIsOnlyForClients(t *testing.T) {
	for _, oldest := range []string{"", "1.2"} {
		bubble.Test(t, func(t *testing.T) {
			registry := prometheus.NewRegistry()
			c := kafkatest.Start(t, 1, func(c *node.Config) { c.TLS.MinVersion, c.Registerer = oldest, registry }, testcluster.WithSecurity())
			pair, err := tls.LoadX509KeyPair(c.Credential("n1.crt"), c.Credential("n1.key"))
			require.NoError(t, err)
			handshake := func(addr string, version uint16, suites ...uint16) error {
				socket, err := c.Net.Host(testcluster.ClientHost).Dial(t.Context(), addr)
				require.NoError(t, err)
				defer socket.Close() //nolint:errcheck // only the handshake counts
				config := c.TLS.Clone()
				config.ServerName, _, _ = net.SplitHostPort(addr)
				config.MinVersion, config.MaxVersion = version, version
				config.CipherSuites = suites
				config.Certificates = []tls.Certificate{pair}
				return tls.Client(socket, config).HandshakeContext(t.Context())
			}
			for _, addr := range []string{kafkatest.Addr("n1"), c.Node(0).Addr()} {
				require.NoError(t, handshake(addr, tls.VersionTLS13))
				require.Equal(t, oldest == "1.2", handshake(addr, tls.VersionTLS12) == nil, addr)
				require.Error(t, handshake(addr, tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA))
				require.Error(t, handshake(addr, tls.VersionTLS11))
			}
			refused := map[string]float64{"": 3, "1.2": 2}[oldest]
			c.Await("the refusals are counted", func() bool {
				return metric(t, registry, "wpd_kafka_connections_closed_total", "malformed") == refused
			})
			require.NoError(t, handshake(c.Node(0).RaftAddr(), tls.VersionTLS13))
			require.Error(t, handshake(c.Node(0).RaftAddr(), tls.VersionTLS12))
		})
	}
}
