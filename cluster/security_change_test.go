package cluster_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// TestRotationUnderLoad replaces the authority, every certificate and the gossip key
// as docs/operations/security.md says, without a restart.
func TestRotationUnderLoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		keyFile := func(i int) string { return []string{"g1", "g2", "g3"}[i] }
		dir, oldKey, newKey := t.TempDir(), certs.NewGossipKey(), certs.NewGossipKey()
		for i := range 3 {
			replace(t, dir+"/"+keyFile(i), oldKey)
		}
		c := testcluster.New(t, 3, testcluster.WithSecurity(), testcluster.WithConfig(func(i int, c *node.Config) {
			c.Cluster.GossipKeyFile = dir + "/" + keyFile(i)
		}))
		direct, forwarded := appendSteadily(t, c.Client(), "direct"), appendSteadily(t, c.Node(0).Client(), "forwarded")
		_, err := c.Node(0).Node().MoveLog(t.Context(), "forwarded", "n2")
		require.NoError(t, err)
		// Open connections would hide a wrong certificate, so all are made anew after each step.
		reconnect := func() {
			for _, from := range []string{testcluster.ClientHost, "n1", "n2", "n3"} {
				for _, to := range c.Names(c.All()...) {
					c.Cut(testcluster.Broken, from, to)
				}
			}
			c.Heal()
		}

		oldCA, ca := read(t, c.Credential("ca.crt")), newAuthority(t)
		replace(t, c.Credential("ca.crt"), slices.Concat(oldCA, ca.Cert))
		for _, name := range c.Names(c.All()...) {
			pair, err := ca.Node(name, []string{name}, year)
			require.NoError(t, err)
			replace(t, c.Credential(name+".crt"), pair.Cert)
			reconnect() // while the key does not fit the certificate
			replace(t, c.Credential(name+".key"), pair.Key)
			reconnect()
		}
		replace(t, c.Credential("ca.crt"), ca.Cert)
		reconnect()
		for _, keys := range [][]byte{slices.Concat(oldKey, newKey), slices.Concat(newKey, oldKey), newKey} {
			for i := range 3 {
				replace(t, dir+"/"+keyFile(i), keys)
			}
		}
		direct()
		forwarded()

		replace(t, dir+"/old-ca.crt", oldCA)
		for _, i := range c.All() {
			_, err := dial(t, c, c.Node(i).Addr(), wpd.WithTLSCA(dir+"/old-ca.crt"), rootToken(t, c))
			require.ErrorContains(t, err, "unknown authority")
		}
		require.Empty(t, join(t, c, "with-old-key", keysOf(t, oldKey)).Nodes())
		require.Len(t, join(t, c, "with-new-key", keysOf(t, newKey)).Nodes(), 3)
	})
}

// TestRollingMove takes a running plain cluster to TLS, gossip keys and tokens as
// docs/operations/security.md says.
func TestRollingMove(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const all = "n1:7070,n2:7070,n3:7070"
		modes := make([]string, 3)
		c := testcluster.New(t, 3, testcluster.WithSecurity(), inModes(modes))
		roll := func(mode string) {
			for _, i := range c.All() {
				c.Stop(i)
				modes[i] = mode
				c.Start(i)
				c.AwaitReady()
				time.Sleep(2 * time.Second)
			}
		}
		plain, err := dial(t, c, all)
		require.NoError(t, err)
		stopPlain := appendSteadily(t, plain, "plain")
		roll(node.TLSAccept)
		secure, err := dial(t, c, all, wpd.WithTLSCA(c.Credential("ca.crt")), rootToken(t, c))
		require.NoError(t, err)
		stopSecure := appendSteadily(t, secure, "secure")
		roll(node.TLSPrefer)
		stopPlain()
		forgotten, err := plain.Log(t.Context(), "plain")
		require.NoError(t, err)
		w, err := forgotten.Writer(t.Context())
		require.NoError(t, err)
		roll(node.TLSRequire)
		stopSecure()

		// A client that was left behind learns why, and stops trying.
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err = w.AppendAsync(ctx, wpd.Entry{Data: []byte("late")}).Wait(ctx)
		require.ErrorIs(t, err, api.ErrNotAllowed)
		require.ErrorContains(t, err, "requires TLS")
		require.Empty(t, join(t, c, "without-key", gossip.Encryption{}).Nodes())
		require.Len(t, join(t, c, "with-key", keysOf(t, read(t, c.Credential("gossip.key")))).Nodes(), 3)
	})
}

// TestOneNodeWithWrongHost: clients use a node that they cannot verify through the others.
func TestOneNodeWithWrongHost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithSecurity())
		ca, err := certs.LoadAuthority(c.Credential(""))
		require.NoError(t, err)
		pair, err := ca.Node("n2", []string{"elsewhere"}, year)
		require.NoError(t, err)
		replace(t, c.Credential("n2.crt"), pair.Cert)
		replace(t, c.Credential("n2.key"), pair.Key)
		_, err = dial(t, c, "n2:7070", wpd.WithTLSCA(c.Credential("ca.crt")), rootToken(t, c))
		require.ErrorIs(t, err, api.ErrNotAllowed)
		require.ErrorContains(t, err, "valid for elsewhere, not n2")

		stop := appendSteadily(t, c.Dial("app", 1, 0), "a")
		_, err = c.Node(0).Node().MoveLog(t.Context(), "a", "n2")
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		stop()
		require.Equal(t, 1, c.Writer("a"))
	})
}
