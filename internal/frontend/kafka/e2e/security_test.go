package e2e

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// loginAs makes a token, and returns a connection that has it.
func loginAs(t *testing.T, c *kafkatest.Cluster, name string, config wpd.TokenConfig) *kafkatest.Conn {
	var err error
	_, c.Token, err = c.Client().CreateToken(t.Context(), name, config)
	require.NoError(t, err)
	return c.Conn(0)
}

func TestLogin(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		root := c.Token
		c.Token = ""
		conn := c.Conn(0)
		for _, e := range kafkatest.Ask[*kmsg.ApiVersionsResponse](conn, &kmsg.ApiVersionsRequest{}).ApiKeys {
			if key := kmsg.Key(e.ApiKey); key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
				req, anonymous := key.Request(), c.Conn(0)
				req.SetVersion(e.MaxVersion)
				require.NoError(t, anonymous.Send(req))
				requireClosed(t, anonymous)
			}
		}
		require.ErrorIs(t, conn.Login("GSSAPI", "x"), kerr.UnsupportedSaslMechanism)
		require.NoError(t, conn.Login("OAUTHBEARER", "n,,\x01auth=Bearer "+root+"\x01\x01"))
		require.Equal(t, []string{"t"}, topicNames(conn))
		for mechanism, message := range map[string]string{"PLAIN": "\x00root\x00wrong", "OAUTHBEARER": "n,,\x01\x01"} {
			conn := c.Conn(0)
			require.ErrorIs(t, conn.Login(mechanism, message), kerr.SaslAuthenticationFailed)
			requireClosed(t, conn)
		}

		old := c.Conn(0) // version 0 sends the token without a header
		kafkatest.Ask[*kmsg.SASLHandshakeResponse](old, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		_, err := old.Write(append(binary.BigEndian.AppendUint32(nil, uint32(2+len(root))), "\x00\x00"+root...))
		require.NoError(t, err)
		_, err = io.ReadFull(old, make([]byte, 4))
		require.NoError(t, err)
		require.Equal(t, []string{"t"}, topicNames(old))

		silent, began := c.Conn(0), time.Now()
		kafkatest.Ask[*kmsg.ApiVersionsResponse](silent, &kmsg.ApiVersionsRequest{})
		requireClosed(t, silent)
		require.Less(t, time.Since(began), 11*time.Second)

		ca, err := certs.LoadAuthority(c.Credential(""))
		require.NoError(t, err)
		pair, err := ca.Client("app", time.Hour)
		require.NoError(t, err)
		require.NoError(t, pair.Write(c.Credential(""), "app"))
		cert, err := tls.LoadX509KeyPair(c.Credential("app.crt"), c.Credential("app.key"))
		require.NoError(t, err)
		_, _, err = c.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Allow: []string{"append:t"}, ClientCertificate: true})
		require.NoError(t, err)
		c.TLS.Certificates = []tls.Certificate{cert}
		require.Zero(t, produce(t, c.Conn(0), 0, batchOf("a")))

		c.TLS = nil
		_, err = c.Conn(0).Do(&kmsg.ApiVersionsRequest{})
		require.Error(t, err, "without TLS")
	}, testcluster.WithSecurity())
}

func TestPermissions(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit.log")
	onOneNode(t, 3, func(c *node.Config) { c.Auth.AuditLog, c.Kafka.AutoCreate = audit, true }, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		denied := kerr.TopicAuthorizationFailed.Code
		id := metadata(root, "t").Topics[0].TopicID
		other := loginAs(t, c, "other", wpd.TokenConfig{Allow: []string{"admin:mine/*"}, LogsMax: 3})
		require.Zero(t, other.CreateTopic("mine..a", 2).ErrorCode)
		require.Equal(t, kerr.PolicyViolation.Code, other.CreateTopic("mine..b", 2).ErrorCode, "partitions count against the quota")
		require.Equal(t, []string{"mine..a"}, topicNames(other))
		for _, name := range []string{"t", "missing"} {
			_, err := other.Produce(name, 0, batchOf("x"))
			require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
			describe := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}}
			require.Equal(t, []int16{denied, denied, denied, denied, denied}, []int16{
				metadata(other, name).Topics[0].ErrorCode, other.Fetch(name, 0, 0).ErrorCode, other.Offset(name, 0, -1).ErrorCode,
				other.CreateTopic(name, 1).ErrorCode, kafkatest.Ask[*kmsg.DescribeConfigsResponse](other, describe).Resources[0].ErrorCode,
			})
		}
		byID := kafkatest.Ask[*kmsg.MetadataResponse](other, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}).Topics[0]
		require.Equal(t, kerr.UnknownTopicID.Code, byID.ErrorCode)
		require.Nil(t, byID.Topic)

		writer := loginAs(t, c, "writer", wpd.TokenConfig{Allow: []string{"append:t", "read:new"}})
		reader := loginAs(t, c, "reader", wpd.TokenConfig{Allow: []string{"read:t"}})
		for p := range int32(3) {
			produce(t, writer, p, batchOf("a"))
			require.Equal(t, []string{"a"}, valuesOf(t, reader.Fetch("t", p, 0)))
		}
		_, err := reader.Produce("t", 0, batchOf("x"))
		require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
		require.Equal(t, denied, writer.Offset("t", 0, largestTimestamp).ErrorCode)
		require.ErrorIs(t, alter(writer, kmsg.IncrementalAlterConfigOpSet, "retention.ms", "1"), kerr.TopicAuthorizationFailed)
		require.Equal(t, []int16{denied, denied, denied, denied, denied, denied}, []int16{
			writer.Fetch("t", 0, 0).ErrorCode, writer.Offset("t", 0, 0).ErrorCode, deleteRecords(writer, 1).ErrorCode, metadata(writer, "new").Topics[0].ErrorCode,
			kafkatest.Ask[*kmsg.DeleteTopicsResponse](writer, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}}).Topics[0].ErrorCode,
			kafkatest.Ask[*kmsg.CreatePartitionsResponse](writer, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 9}}}).Topics[0].ErrorCode,
		})

		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `"who":"other".*"action":"kafka/CreateTopics".*"partitions":2.*"topic":"mine..a".*"result":"ok"`, string(lines))
		require.Regexp(t, `"who":"reader".*"action":"kafka/Produce","log":"t".*"result":"denied"`, string(lines))
		require.NotContains(t, string(lines), c.Token)
	}, testcluster.WithSecurity())
}

func TestRevocationEndsALongPoll(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		reader := loginAs(t, c, "reader", wpd.TokenConfig{Allow: []string{"read:t"}})
		req := kafkatest.FetchRequest("t", 0, 0)
		req.MaxWaitMillis = 300_000
		require.NoError(t, reader.Send(req))
		time.Sleep(time.Minute)
		require.NoError(t, c.Client().RevokeToken(t.Context(), "reader"))
		began := time.Now()
		requireClosed(t, reader)
		require.Less(t, time.Since(began), 5*time.Second)
		_, err := c.Connect(0)
		require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)
		require.ErrorContains(t, err, "revoked")
		produce(t, root, 0, batchOf("others go on"))
	}, testcluster.WithSecurity())
}

func TestQuotaDelaysAndRefusesNothing(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		conns := []*kafkatest.Conn{loginAs(t, c, "slow", wpd.TokenConfig{Allow: []string{"append:t"}, AppendBytesPerSec: 10_000})}
		for len(conns) < 30 {
			conns = append(conns, c.Conn(0))
		}
		began := time.Now()
		for _, conn := range conns {
			require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", 0, batchOf(string(make([]byte, 5000))))))
		}
		for _, conn := range conns {
			require.Zero(t, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[0].ErrorCode)
		}
		require.InDelta(t, 14, time.Since(began).Seconds(), 1)
	}, testcluster.WithSecurity())
}
