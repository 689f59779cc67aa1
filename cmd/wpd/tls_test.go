package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

const tlsRootToken = "root-token-of-the-tls-tests"

// makeCredentials moves the test to a directory with an authority, the node n1 and a
// root token.
func makeCredentials(t *testing.T) *clitest.World {
	t.Chdir(t.TempDir())
	t.Setenv("WPD_CONTEXTS_FILE", filepath.Join(t.TempDir(), "wpd", "contexts.json"))
	w := &clitest.World{T: t}
	w.OK("cert", "ca", "--dir", ".")
	w.OK("cert", "node", "n1", "--dir", ".", "--host", "127.0.0.1")
	require.NoError(t, os.WriteFile("root.token", []byte(tlsRootToken+"\n"), 0o600))
	return w
}

// openWithTLS starts a node on the files of makeCredentials; mode "" means without TLS.
func openWithTLS(t *testing.T, mode string) *node.Node {
	c := node.Config{Bucket: "mem://", Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0"}
	if mode != "" {
		c.TLS = node.TLSConfig{CertFile: "n1.crt", KeyFile: "n1.key", CAFile: "ca.crt", Mode: mode}
		c.Auth.RootTokenFile = "root.token"
	}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

func TestCertCommands(t *testing.T) {
	w := makeCredentials(t)
	require.Contains(t, w.OK("cert", "client", "app", "--dir", ".", "--expires", "30d", "-o", "json"), `{"files":["app.crt","app.key"],"expires":"`)
	w.OK("cert", "gossip", "--dir", ".")
	for _, file := range []string{"ca.key", "n1.key", "app.key", "gossip.key"} {
		info, err := os.Stat(file)
		require.NoError(t, err)
		require.EqualValues(t, 0o600, info.Mode().Perm(), file)
	}
	before, err := os.ReadFile("ca.key")
	require.NoError(t, err)
	for _, again := range [][]string{{"ca"}, {"node", "n1"}, {"client", "n1"}, {"client", "ca"}, {"gossip"}} {
		require.Contains(t, w.Fails(exit.Conflict, append([]string{"cert", "--dir", "."}, again...)...), "nothing is overwritten")
	}
	after, err := os.ReadFile("ca.key")
	require.NoError(t, err)
	require.Equal(t, before, after)
	require.Contains(t, w.Fails(exit.Usage, "cert", "client", "../x", "--dir", "."), "invalid name")
	require.Contains(t, w.Fails(exit.Usage, "cert", "node", "n2", "--dir", ".", "--host", "n2:7070"), "without a port")
	require.Contains(t, w.Fails(exit.Usage, "cert", "client", "x", "--dir", ".", "--expires", "0"), "lifetime")
	require.Contains(t, w.Fails(exit.NotFound, "cert", "client", "x", "--dir", "nowhere"), "wpd cert ca")
}

func TestServeRefusesBadCredentials(t *testing.T) {
	w := makeCredentials(t)
	w.OK("cert", "client", "app", "--dir", ".")
	w.OK("cert", "gossip", "--dir", ".")
	for cause, flags := range map[string][]string{
		"needs a gossip key file": {"--tls-cert", "n1.crt", "--tls-key", "n1.key", "--tls-ca", "ca.crt", "--bootstrap"},
		"must be a node's":        {"--tls-cert", "app.crt", "--tls-key", "app.key", "--tls-ca", "ca.crt", "--bootstrap", "--gossip-key-file", "gossip.key"},
		"does not match":          {"--tls-cert", "n1.crt", "--tls-key", "app.key"},
		"needs a certificate":     {"--tls-mode", "accept"},
		"want a gossip key":       {"--gossip-key-file", "n1.key", "--bootstrap"},
	} {
		require.Contains(t, w.Fails(exit.Usage, append([]string{"serve", "--bucket", "mem://"}, flags...)...), cause)
	}
}

func TestCommandsOverTLS(t *testing.T) {
	w := makeCredentials(t)
	secure, plain := openWithTLS(t, node.TLSRequire).Addr().String(), openWithTLS(t, "").Addr().String()
	w.OK("cert", "ca", "--dir", "other")
	w.OK("cert", "client", "app", "--dir", "other")
	for _, command := range []string{"status", "health"} {
		for cause, flags := range map[string][]string{
			`(?s)requires TLS.*try: --tls-ca`:                {"--addr", secure},
			`(?s)does not use TLS.*--tls=false`:              {"--addr", plain, "--tls-ca", "ca.crt"},
			`server's certificate.*unknown authority`:        {"--addr", secure, "--tls-ca", "other/ca.crt"},
			`(?s)client's certificate.*unknown.*cert client`: {"--addr", secure, "--tls-ca", "ca.crt", "--tls-cert", "other/app.crt", "--tls-key", "other/app.key"},
		} {
			require.Regexp(t, cause, w.Fails(exit.NotAllowed, append(flags, command)...))
		}
	}
	w.OK("health", "--addr", secure, "--tls-ca", "ca.crt")
	w.OK("log", "create", "a", "--addr", secure, "--tls-ca", "ca.crt", "--token-file", "root.token")
	t.Setenv("WPD_TLS_CA", "ca.crt")
	t.Setenv("WPD_TOKEN", tlsRootToken)
	w.OK("log", "show", "a", "--addr", secure)
	w.OK("status", "--addr", secure)
	w.OK("status", "--addr", plain, "--tls=false")
	w.OK("config", "show") // a client's variables are no unknown settings
	require.Contains(t, w.Fails(exit.Usage, "status", "--addr", secure, "--token-file", "missing"), "read the token")
}

func TestHTTPOverTLS(t *testing.T) {
	makeCredentials(t)
	get := func(n *node.Node, path string, flags ...string) (int, string) {
		cmd := &cobra.Command{}
		connect.AddServerFlags(cmd)
		require.NoError(t, cmd.ParseFlags(append(flags, "--addr", n.Addr().String())))
		target, err := connect.TargetOf(cmd)
		require.NoError(t, err)
		response, err := target.Get(t.Context(), n.HTTPAddr().String(), path)
		require.NoError(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return response.StatusCode, string(body)
	}
	for mode, plain := range map[string]int{node.TLSRequire: http.StatusBadRequest, node.TLSPrefer: http.StatusOK} {
		n := openWithTLS(t, mode)
		code, _ := get(n, "/healthz")
		require.Equal(t, plain, code, mode)
		code, metrics := get(n, "/metrics", "--tls-ca", "ca.crt", "--token-file", "root.token")
		require.Equal(t, http.StatusOK, code, mode)
		require.Contains(t, metrics, "wpd_tls_certificate_expiry_timestamp_seconds")
	}
}

func TestContexts(t *testing.T) {
	w := makeCredentials(t)
	secure, plain := openWithTLS(t, node.TLSRequire).Addr().String(), openWithTLS(t, "").Addr().String()
	require.Equal(t, "[]\n", w.OK("context", "list", "-o", "json"))
	w.OK("context", "add", "prod", "--addr", secure, "--tls-ca", "ca.crt", "--token-file", "root.token")
	w.OK("context", "add", "dev", "--addr", plain)
	w.Fails(exit.Conflict, "context", "add", "dev", "--addr", plain)
	w.Fails(exit.Usage, "context", "add", "x", "--addr", secure, "--tls-ca", "root.token")
	w.Fails(exit.Usage, "context", "add", "x")
	w.Fails(exit.NotFound, "context", "use", "x")
	w.Fails(exit.NotFound, "status", "--context", "x")
	w.OK("context", "use", "prod")
	require.Regexp(t, `(?m)^dev +127.*no TLS.*\n^prod +\* +127.*ca.crt +/.*root.token`, w.OK("context", "list"))
	saved, err := os.ReadFile(os.Getenv("WPD_CONTEXTS_FILE"))
	require.NoError(t, err)
	require.NotContains(t, string(saved), tlsRootToken)

	t.Chdir(t.TempDir())
	w.OK("log", "create", "a")
	w.OK("log", "show", "a", "--addr", secure)
	w.Fails(exit.NotFound, "log", "show", "a", "--addr", plain) // gets neither TLS nor the token
	w.Fails(exit.NotFound, "log", "show", "a", "--context", "dev")
	w.OK("context", "remove", "prod")
	require.NotContains(t, w.OK("context", "list"), "*")
}
