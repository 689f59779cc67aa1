package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// certificateFor issues a client certificate with DNS names by the cluster's authority.
func certificateFor(t *testing.T, c *kafkatest.Cluster, names ...string) *tls.Certificate {
	ca, err := tls.LoadX509KeyPair(c.Credential("ca.crt"), c.Credential("ca.key"))
	require.NoError(t, err)
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{DNSNames: names, NotAfter: time.Now().Add(time.Hour)}, ca.Leaf, public, ca.PrivateKey)
	require.NoError(t, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

func TestACertificateThatDoesNotCount(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit.log")
	onOneNode(t, 1, func(c *node.Config) { c.Auth.AuditLog = audit }, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, 0)
		for _, name := range []string{"app", "other"} {
			_, _, err := c.Client().CreateToken(t.Context(), name, wpd.TokenConfig{Certificate: name, Allow: []string{"admin"}})
			require.NoError(t, err)
		}
		own, err := certs.LoadAuthority(c.Credential(""))
		require.NoError(t, err)
		foreign, err := certs.NewAuthority(time.Hour)
		require.NoError(t, err)
		load := func(pair certs.Pair, err error) *tls.Certificate {
			require.NoError(t, err)
			cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
			require.NoError(t, err)
			return &cert
		}
		for fault, cert := range map[string]*tls.Certificate{
			`"app", issued by`:   load(foreign.Client("app", time.Hour)),
			`"n9", issued by`:    load(foreign.Node("n9", nil, time.Hour)),
			"has no permissions": load(own.Client("nobody", time.Hour)),
			"matches both":       certificateFor(t, c, "app", "other"),
		} {
			c.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
			conn := c.Conn(0)
			for _, topic := range []string{"t", "missing"} {
				resp := metadata(conn, topic)
				require.Equal(t, kerr.TopicAuthorizationFailed.Code, resp.Topics[0].ErrorCode, fault)
				require.Empty(t, resp.Topics[0].Partitions)
				require.Nil(t, resp.ClusterID)
				require.Len(t, resp.Brokers, 1)
			}
			found := kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"g"}}).Coordinators[0]
			require.Equal(t, kerr.GroupAuthorizationFailed.Code, found.ErrorCode)
			require.Contains(t, *found.ErrorMessage, fault)
			require.Equal(t, kerr.ClusterAuthorizationFailed.Code, kafkatest.Ask[*kmsg.InitProducerIDResponse](conn, &kmsg.InitProducerIDRequest{}).ErrorCode)
			require.Equal(t, kerr.ClusterAuthorizationFailed.Code, kafkatest.Ask[*kmsg.DescribeClusterResponse](conn, &kmsg.DescribeClusterRequest{}).ErrorCode)
			requireClosed(t, conn)
			for _, req := range []kmsg.Request{&kmsg.MetadataRequest{Version: 4}, kafkatest.FetchRequest("t", 0, 0), kafkatest.ProduceRequest("t", 0, batchOf("x"))} {
				_, err := c.Conn(0).Do(req)
				require.Error(t, err)
			}
			producer := c.Kafka(kgo.ProducerLinger(0))
			require.ErrorContains(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(), "AUTHORIZATION_FAILED")
			producer.Close()

			for _, m := range mechanismsOf(testUser, testPassword) {
				conn := c.Conn(0)
				_, err := logInWith(t, conn, m)
				require.NoError(t, err, fault)
				produce(t, conn, 0, batchOf("a"))
				require.Equal(t, kerr.TopicAuthorizationFailed.Code, conn.CreateTopic("new", 1).ErrorCode, "only the user's grants count")
			}
		}
		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `"who":"unknown".*"result":"denied".*unknown authority`, string(lines))
	}, testcluster.WithSecurity())
}
