package mirrorcmd_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

var commandsWithSource = []string{"mirror", "mirror --follow", "mirror check", "mirror verify", "mirror promote --quiet-for 0"}

func runWithProperties(w *clitest.World, command, properties string) (code int, said string) {
	code, stdout, stderr := w.Run(append(strings.Fields(command), "--topic", "t", "--from-config", clitest.InputFile(w.T, properties))...)
	return code, stdout + stderr
}

func TestLoginsAtTheSource(t *testing.T) {
	to := clitest.NewTopicWorld(t, "1")
	to.OK("topic", "delete", "t", "--yes")
	root := clitest.InputFile(t, "a-root-token-for-this-test")
	from := clitest.OnRealTime(t).Serve(node.Config{

		Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}, Auth: node.AuthConfig{RootTokenFile: root},
	})
	from.Flags = append(from.Flags, "--token-file", root)
	from.OK("topic", "create", "t")
	password := clitest.InputFile(t, "the right password")
	from.OK("token", "create", "some", "--password-file", password, "--allow", "read:t", "--allow", "group:g*")
	from.OK("token", "create", "all", "--password-file", password, "--allow", "read:t", "--allow", "group:*")
	login := func(user, password string) string {
		return fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=%s\nsasl.password=%s", from.Node.KafkaAddr(), user, password)
	}

	const hidden = "groups that it may not describe are left out"
	for _, command := range []string{"mirror check", "mirror", "mirror verify", "mirror promote --quiet-for 0"} {
		code, said := runWithProperties(to.World, command, login("some", "the right password"))
		assert.Equal(t, exit.Done, code, said)
		assert.Contains(t, said, hidden, command)
		code, said = runWithProperties(to.World, command, login("all", "the right password"))
		assert.Equal(t, exit.Done, code, said)
		assert.NotContains(t, said, hidden, command)
	}
	_, said := runWithProperties(to.World, "mirror --groups=false", login("some", "the right password"))
	assert.NotContains(t, said, hidden)

	from.OK("token", "create", "monitor", "--password-file", password, "--allow", "describe:*")
	_, said = runWithProperties(to.World, "mirror check", login("monitor", "the right password"))
	assert.Regexp(t, "does not tell whether the log has .*TOPIC_AUTHORIZATION_FAILED", said)

	for _, command := range commandsWithSource {
		code, said := runWithProperties(to.World, command, login("all", "a wrong password"))
		assert.Equal(t, exit.NotAllowed, code, "%s: %s", command, said)
	}
}

func TestBrokerCertificateWithOnlyACommonName(t *testing.T) {
	to := clitest.NewTopicWorld(t, "1")
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "127.0.0.1"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	broker := httptest.NewUnstartedServer(http.NotFoundHandler()) // no client gets beyond the handshake
	broker.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	broker.StartTLS()
	defer broker.Close()
	authority := clitest.InputFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	properties := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SSL\nssl.ca.location=%s", broker.Listener.Addr(), authority)

	for _, command := range commandsWithSource {
		code, said := runWithProperties(to.World, command, properties)
		assert.Equal(t, exit.NotAllowed, code, "%s: %s", command, said)
		assert.Contains(t, said, "has only a common name", command)
	}
}

func TestExclude(t *testing.T) {
	s := newSides(t)
	for _, name := range []string{"a", "b", "skipped", "__remote_log_metadata"} {
		s.from.OK("topic", "create", name)
	}
	const selected = " --topic * --exclude skip*"
	assert.Contains(t, s.mirror(exit.Done, "check"+selected), "# 2 topics")
	assert.NotContains(t, s.mirror(exit.Done, selected), "skipped")
	assert.Contains(t, s.mirror(exit.Done, "verify"+selected), "warning: topic __remote_log_metadata: it is one of the brokers' own")
	assert.NotRegexp(t, `(?m)^b `, s.mirror(exit.Done, "promote --quiet-for 0 --exclude b"+selected))
	assert.NotRegexp(t, `(?m)^b `, s.to.OK("mirror", "promote", "--without-source", "--topic", "*", "--exclude", "b"))
	s.mirror(exit.Usage, "--topic skipped --exclude skip*")
}

func TestFollowerWaitsForWpdAtTheStart(t *testing.T) {
	from := clitest.NewTopicWorld(t, "1")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close() //nolint:errcheck // the test is over
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_ = conn.Close() // as a proxy does whose server is down
		}
	}()
	to := &clitest.World{T: t, Flags: []string{"--addr", listener.Addr().String()}}
	follower := to.Start("mirror", "--follow", "--topic", "t", "--from", from.Node.KafkaAddr().String())
	require.Eventually(t, func() bool { return follower.Said() != "" }, time.Minute, 10*time.Millisecond)
	require.Contains(t, follower.Said(), "cannot reach wpd; trying again")
	follower.Signal(syscall.SIGTERM)
	code, _ := follower.End()
	assert.Equal(t, exit.Done, code, follower.Said())
}
