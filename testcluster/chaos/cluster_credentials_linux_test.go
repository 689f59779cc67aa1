package chaos

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/rpc/client"
)

const rootToken = "root-token-of-the-chaos-tests"

// credentials are those of a cluster of real processes. The zero value has no TLS and no tokens.
type credentials struct {
	Dir string
	CA  []byte // PEM
}

// newCredentials makes an authority, a gossip key and a root token.
func newCredentials(t *testing.T, dir string) credentials {
	w := &clitest.World{T: t}
	w.OK("cert", "ca", "--dir", dir)
	w.OK("cert", "gossip", "--dir", dir)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "root.token"), []byte(rootToken), 0o600))
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	require.NoError(t, err)
	return credentials{dir, ca}
}

// issue makes the certificate of a node, and returns the node's flags.
func (c credentials) issue(t testing.TB, name, host string) []string {
	if c.Dir == "" {
		return nil
	}
	code, _, stderr := clitest.Run("cert", "node", name, "--dir", c.Dir, "--host", host)
	require.Zero(t, code, stderr)
	in := func(file string) string { return filepath.Join(c.Dir, file) }
	return []string{
		"--tls-cert", in(name + ".crt"), "--tls-key", in(name + ".key"), "--tls-ca", in("ca.crt"),
		"--gossip-key-file", in("gossip.key"), "--root-token-file", in("root.token"),
	}
}

func (c credentials) tls() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA)
	return &tls.Config{RootCAs: roots}
}

func (c credentials) options() []wpd.Option {
	if c.Dir == "" {
		return nil
	}
	return []wpd.Option{wpd.WithTLS(c.tls()), wpd.WithToken(rootToken)}
}

func (c credentials) config(addrs []string) client.Config {
	if c.Dir == "" {
		return client.Config{Addrs: addrs}
	}
	return client.Config{Addrs: addrs, TLS: c.tls, Token: rootToken}
}

// get requests a URL that is given without its scheme.
func (c credentials) get(url string) (*http.Response, error) {
	if c.Dir == "" {
		return http.Get("http://" + url)
	}
	r, err := http.NewRequest(http.MethodGet, "https://"+url, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+rootToken)
	return (&http.Transport{TLSClientConfig: c.tls(), DisableKeepAlives: true}).RoundTrip(r)
}
