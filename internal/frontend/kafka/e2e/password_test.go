package e2e

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// SCRAM escapes two of the user's characters, and SASLprep would change the password.
const testUser, testPassword = "CN=Zoë, billing", "planted\u00a0pass ﬁ"

func createUser(t *testing.T, c *kafkatest.Cluster, lifetime time.Duration) {
	config := wpd.TokenConfig{User: testUser, Password: testPassword, Allow: []string{"append,read:t"}, Lifetime: lifetime}
	_, _, err := c.Client().CreateToken(t.Context(), "billing", config)
	require.NoError(t, err)
	c.Token = ""
}

func mechanismsOf(user, password string) []sasl.Mechanism {
	a := scram.Auth{User: user, Pass: password}
	return []sasl.Mechanism{a.AsSha256Mechanism(), a.AsSha512Mechanism(), plain.Auth{User: user, Pass: password}.AsMechanism()}
}

func saslStep(conn *kafkatest.Conn, message string) *kmsg.SASLAuthenticateResponse {
	return kafkatest.Ask[*kmsg.SASLAuthenticateResponse](conn, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)})
}

func handshake(t *testing.T, conn *kafkatest.Conn, version int16, mechanism string) {
	require.Zero(t, kafkatest.Ask[*kmsg.SASLHandshakeResponse](conn, &kmsg.SASLHandshakeRequest{Version: version, Mechanism: mechanism}).ErrorCode)
}

// logInWith returns the lifetime that the node announces.
func logInWith(t *testing.T, conn *kafkatest.Conn, m sasl.Mechanism) (time.Duration, error) {
	handshake(t, conn, 1, m.Name())
	session, message, err := m.Authenticate(t.Context(), "")
	require.NoError(t, err)
	for {
		resp := saslStep(conn, string(message))
		if resp.ErrorCode != 0 {
			return 0, kafkatest.ErrorOf(resp.ErrorCode, resp.ErrorMessage)
		}
		var done bool
		done, message, err = session.Challenge(resp.SASLAuthBytes)
		require.NoError(t, err)
		if done {
			return time.Duration(resp.SessionLifetimeMillis) * time.Millisecond, nil
		}
	}
}

func TestFranzGoLogsInWithAPassword(t *testing.T) {
	c := kafkatest.Start(t, 1, nil, testcluster.WithSecurity())
	c.CreateTopic("t", 1)
	createUser(t, c, time.Hour)
	for _, m := range mechanismsOf(testUser, testPassword) {
		client := c.Kafka(kgo.SASL(m), kgo.ProducerLinger(0))
		require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(), m.Name())
	}
}

func TestAClientAuthorityMakesNoNodeAtTheKafkaListener(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		company, err := certs.NewAuthority(time.Hour)
		require.NoError(t, err)
		require.NoError(t, company.Write(dir, "ca"))
		c := kafkatest.Start(t, 1, func(c *node.Config) { c.TLS.ClientCAFile = filepath.Join(dir, "ca.crt") }, testcluster.WithSecurity())
		_, c.Token, err = c.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Certificate: "billing", Allow: []string{"describe:*"}})
		require.NoError(t, err)
		ask := func(pair certs.Pair, err error) error {
			require.NoError(t, err)
			cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
			require.NoError(t, err)
			c.TLS.Certificates = []tls.Certificate{cert}
			resp := kafkatest.Ask[*kmsg.DescribeClusterResponse](c.Conn(0), &kmsg.DescribeClusterRequest{})
			return kafkatest.ErrorOf(resp.ErrorCode, resp.ErrorMessage)
		}
		require.NoError(t, ask(company.Client("billing", time.Hour)))
		require.ErrorContains(t, ask(company.Node("billing", nil, time.Hour)), "only the nodes' authority")
	})
}

func TestPasswordLoginEndsLikeAToken(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, time.Minute)
		conn := c.Conn(0)
		for _, m := range mechanismsOf(testUser, testPassword) { // on one connection
			lifetime, err := logInWith(t, conn, m)
			require.NoError(t, err)
			require.InDelta(t, 60, lifetime.Seconds(), 1)
			produce(t, conn, 0, batchOf("a"))
		}
		_, err := c.Client().SetToken(t.Context(), "billing", wpd.TokenChange{Password: "new"})
		require.NoError(t, err)
		began := time.Now()
		requireClosed(t, conn)
		require.Less(t, time.Since(began), 5*time.Second)
		_, err = logInWith(t, c.Conn(0), mechanismsOf(testUser, testPassword)[0])
		require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)

		conn, renewed := c.Conn(0), mechanismsOf(testUser, "new")[1]
		_, err = logInWith(t, conn, renewed)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		_, err = logInWith(t, conn, renewed)
		require.ErrorContains(t, err, "expired")
		require.NoError(t, c.Client().RevokeToken(t.Context(), "billing"))
		_, err = logInWith(t, c.Conn(0), renewed)
		require.ErrorContains(t, err, "revoked")
	}, testcluster.WithSecurity())
}

func TestFailedLoginsTellNothing(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit.log")
	onOneNode(t, 1, func(c *node.Config) { c.Auth.AuditLog = audit }, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, 0)
		for i, m := range mechanismsOf(testUser, "wrong") {
			_, wrong := logInWith(t, c.Conn(0), m)
			_, unknown := logInWith(t, c.Conn(0), mechanismsOf("nobody", testPassword)[i])
			require.ErrorIs(t, wrong, kerr.SaslAuthenticationFailed)
			require.Equal(t, wrong, unknown)
		}
		saltOf := func(user string) string {
			conn := c.Conn(0)
			handshake(t, conn, 1, "SCRAM-SHA-512")
			_, salt, _ := strings.Cut(string(saslStep(conn, "n,,n="+user+",r=x").SASLAuthBytes), ",")
			return salt
		}
		decoy := saltOf("nobody")
		require.Len(t, saltOf("CN=3DZoë=2C billing"), len(decoy))
		require.NotEqual(t, decoy, saltOf("another"))
		c.Kill(0)
		c.Start(0)
		c.AwaitReady()
		require.Equal(t, decoy, saltOf("nobody"), "a real user's salt outlasts a restart too")
		for _, bad := range []string{"", "x", "p=tls-unique,,n=a,r=x", "n,a=other,n=a,r=x", "n,,n=a,r=" + strings.Repeat("x", 5000)} {
			require.ErrorIs(t, c.Conn(0).Login("SCRAM-SHA-256", bad), kerr.SaslAuthenticationFailed)
		}

		for i := range 10 {
			require.ErrorIs(t, c.Conn(0).Login("PLAIN", "\x00"+testUser+"\x00wrong"+strconv.Itoa(i)), kerr.SaslAuthenticationFailed)
		}
		right := mechanismsOf(testUser, testPassword)[0]
		_, err := logInWith(t, c.Conn(0), right)
		require.ErrorContains(t, err, "too many failed logins")
		time.Sleep(time.Second)
		_, err = logInWith(t, c.Conn(0), right)
		require.NoError(t, err)

		lines, err := os.ReadFile(audit)
		require.NoError(t, err)
		require.Regexp(t, `"action":"kafka/Connect","request":{"user":"`+testUser+`"},"result":"denied"`, string(lines))
		require.NotRegexp(t, "planted|nobody", string(lines))
	}, testcluster.WithSecurity())
}

// librdkafka repeats its nonce before version 2.6.1, and old clients send SASL messages without a header.
func TestSCRAMOfOlderClients(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, 0)
		for _, password := range []string{testPassword, "wrong"} {
			conn := c.Conn(0)
			handshake(t, conn, 0, "SCRAM-SHA-256")
			step := func(message string) string {
				_, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
				require.NoError(t, err)
				var size uint32
				if binary.Read(conn, binary.BigEndian, &size) != nil {
					return "closed"
				}
				answer := make([]byte, size)
				_, err = io.ReadFull(conn, answer)
				require.NoError(t, err)
				return string(answer)
			}
			const first = "n=CN=3DZoë=2C billing,r=mine"
			challenge := step("n,," + first)
			fields := strings.Split(challenge, ",")
			salt, err := base64.StdEncoding.DecodeString(fields[1][2:])
			require.NoError(t, err)
			salted, err := pbkdf2.Key(sha256.New, password, salt, 4096, sha256.Size)
			require.NoError(t, err)
			final := "c=biws,r=mine" + fields[0][2:]
			signed := first + "," + challenge + "," + final
			proof := secret.HMAC(sha256.New, salted, "Client Key")
			stored := sha256.Sum256(proof)
			subtle.XORBytes(proof, proof, secret.HMAC(sha256.New, stored[:], signed))
			answer := step(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
			if password == "wrong" {
				require.Equal(t, "closed", answer)
				continue
			}
			signature := secret.HMAC(sha256.New, secret.HMAC(sha256.New, salted, "Server Key"), signed)
			require.Equal(t, "v="+base64.StdEncoding.EncodeToString(signature), answer)
			produce(t, conn, 0, batchOf("a"))
		}
	}, testcluster.WithSecurity())
}
