package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// certificateOf issues a client's certificate with any names. It has the authority's own key.
func certificateOf(t *testing.T, ca *certs.Authority, common, dns, uri string) wpd.Option {
	issuer, err := tls.X509KeyPair(ca.Cert, ca.Key)
	require.NoError(t, err)
	c := &x509.Certificate{Subject: pkix.Name{CommonName: common}, NotBefore: time.Now(), NotAfter: ca.Expires}
	if dns != "" {
		c.DNSNames = []string{dns}
	}
	if uri != "" {
		u, err := url.Parse(uri)
		require.NoError(t, err)
		c.URIs = []*url.URL{u}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Leaf, issuer.Leaf.PublicKey, issuer.PrivateKey)
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, certs.Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), Key: ca.Key}.Write(dir, "x"))
	return wpd.WithClientCertificate(filepath.Join(dir, "x.crt"), filepath.Join(dir, "x.key"))
}

func TestCertificatesOfACompany(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		company, err := certs.NewAuthority(time.Hour)
		require.NoError(t, err)
		require.NoError(t, company.Write(dir, "ca"))
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.TLS.ClientCAFile = filepath.Join(dir, "ca.crt") }))
		const spiffe = "spiffe://example.com/ns/shop/sa/web"
		for name, subject := range map[string]string{"orders": "Order Service", "apps": "*.apps.example.com", "web": spiffe} {
			w.log(name)
			require.Empty(t, w.token(name, wpd.TokenConfig{Certificate: subject}, "read:"+name))
		}
		w.log("named")
		w.token("named", wpd.TokenConfig{ClientCertificate: true}, "read:named")
		// sees returns the logs that a certificate sees, or its refusal.
		sees := func(common, dns, uri string) (text string) {
			c, err := w.dial(0, certificateOf(t, company, common, dns, uri))
			if err != nil {
				require.ErrorIs(t, err, wpd.ErrNotAllowed)
				return err.Error()
			}
			for _, name := range []string{"orders", "apps", "web", "named"} {
				if _, err := c.Log(w.ctx, name); err == nil {
					text += name
				}
			}
			return text
		}
		require.Equal(t, "orders", sees("Order Service", "", ""))
		require.Equal(t, "apps", sees("*.apps.example.com", "*.apps.example.com", ""))
		require.Equal(t, "apps", sees("", "*.apps.example.com", ""))
		require.Equal(t, "web", sees("", "", spiffe))
		require.Equal(t, "named", sees("named", "other.example.com", ""))
		require.Contains(t, sees("order service", "a.apps.example.com", spiffe+"/x"), "has no permissions")
		require.Contains(t, sees("orders", "named", ""), "has no permissions", "only --client-cert matches a token's name, and only a common name")
		require.Contains(t, sees("Order Service", "", "wpd://node/n1"), "only the nodes' authority may issue")

		require.Contains(t, sees("Order Service", "", spiffe), `matches both token "orders" and token "web"`)
		require.Contains(t, sees("named", "", spiffe), "matches both")
		require.NoError(t, w.Client().RevokeToken(w.ctx, "orders"))
		require.Equal(t, "web", sees("Order Service", "", spiffe))
		require.Contains(t, sees("Order Service", "", ""), "was revoked")
		for _, successor := range []string{"a", "z"} { // before and after the revoked token
			w.token(successor, wpd.TokenConfig{Certificate: "Order Service"}, "read:apps")
			require.Equal(t, "apps", sees("Order Service", "", ""))
			require.NoError(t, w.Client().RevokeToken(w.ctx, successor))
		}
	})
}
