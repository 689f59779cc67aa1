package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/auth/oidc/oidctest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// newOIDCWorld returns a cluster that accepts the key's tokens, and the settings of its nodes.
func newOIDCWorld(t *testing.T, nodes int) (*world, oidctest.Key, node.AuthConfig) {
	key := oidctest.NewKey(t, "k")
	config := node.AuthConfig{OIDCIssuer: oidctest.Issuer, OIDCAudience: oidctest.Audience, OIDCKeys: key.File(), AuditLog: filepath.Join(t.TempDir(), "audit")}
	return newWorld(t, nodes, testcluster.WithConfig(func(_ int, c *node.Config) {
		root := c.Auth.RootTokenFile
		c.Auth = config
		c.Auth.RootTokenFile = root
	})), key, config
}

func inGroups(groups ...string) oidctest.Claims { return oidctest.Claims{"groups": groups} }

func TestOIDCTokenHasTheGrantsOfItsClaims(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, key, config := newOIDCWorld(t, 1)
		w.log("a")
		w.token("admins", wpd.TokenConfig{}, "admin")
		w.token("n1", wpd.TokenConfig{ClientCertificate: true}, "admin")
		require.Empty(t, w.token("everyone", wpd.TokenConfig{Claim: "groups=All Staff"}, "read:a"))
		w.token("team", wpd.TokenConfig{Claim: "groups=team", LogsMax: 1, AppendBytesPerSec: 1000}, "create,append:team/*")
		for says, c := range map[string]wpd.TokenConfig{
			`is that of token "team"`: {Claim: "groups=team"},
			"want NAME=VALUE":         {Claim: "team"},
			"only one of":             {Claim: "a=b", Certificate: "c"},
		} {
			c.Allow = []string{"read:a"}
			_, _, err := w.Client().CreateToken(w.ctx, "bad", c)
			require.ErrorIs(t, err, wpd.ErrInvalid)
			require.ErrorContains(t, err, says)
		}

		for _, name := range []string{"admins", "n1", "root", "team"} {
			_, err := w.dial(0, wpd.WithToken(key.Sign(time.Hour, oidctest.Claims{"sub": name, "roles": name})))
			require.ErrorIs(t, err, wpd.ErrUnauthenticated)
			require.ErrorContains(t, err, "no token stands for any of its claims")
		}

		many := []string{"All Staff", "team"}
		for i := range 200 {
			many = append(many, fmt.Sprintf("%036d", i))
		}
		jwt := key.Sign(time.Hour, inGroups(many...))
		alice := w.client(0, jwt)
		bob := w.client(0, key.Sign(time.Hour, oidctest.Claims{"sub": "bob", "groups": "team"}))
		_, err := alice.Log(w.ctx, "a")
		require.NoError(t, err)
		_, err = bob.Log(w.ctx, "a")
		require.ErrorIs(t, err, wpd.ErrNotAllowed)
		_, err = alice.Create(w.ctx, "team/1", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = bob.Create(w.ctx, "team/2", wpd.LogConfig{})
		require.ErrorAs(t, err, new(*wpd.LimitError), "subjects share the limits of a token")
		began := time.Now()
		for _, c := range []*wpd.Client{alice, bob, alice, bob} {
			_, err := w.writer(c, "team/1").Append(w.ctx, make([]byte, 900))
			require.NoError(t, err)
		}
		require.Greater(t, time.Since(began), 2*time.Second)

		_, err = alice.Log(w.ctx, jwt[:200])
		require.Error(t, err)
		_, err = w.dial(0, wpd.WithToken(key.Sign(time.Hour, oidctest.Claims{"aud": "another"})))
		require.ErrorIs(t, err, wpd.ErrUnauthenticated)
		audit := w.read(config.AuditLog)
		require.Regexp(t, `"who":"alice","credential":"oidc","tokens":\["everyone","team"\],"action":"[^"]*CreateLog"`, audit)
		require.Regexp(t, `"who":"unknown","credential":"oidc",.*"result":"denied"`, audit)
		require.NotContains(t, audit, jwt[:100])
	})
}

func TestOpenStreamOfAnOIDCTokenEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, key, config := newOIDCWorld(t, 1)
		w.log("a")
		w.token("base", wpd.TokenConfig{Claim: "groups=base"}, "describe:a")
		// ends checks that a change ends a reader of the groups in time.
		ends := func(says string, groups []string, change func()) {
			log, err := w.client(0, key.Sign(time.Hour, inGroups(groups...))).Log(w.ctx, "a")
			require.NoError(t, err)
			r, err := log.Reader(w.ctx, wpd.From(1), wpd.Follow())
			require.NoError(t, err)
			defer r.Close() //nolint:errcheck // it has failed
			ended := make(chan error, 1)
			go func() {
				_, err := r.Next(w.ctx)
				ended <- err
			}()
			time.Sleep(time.Second)
			require.Empty(t, ended, says)
			began := time.Now()
			change()
			require.ErrorContains(t, <-ended, says)
			require.Less(t, time.Since(began), 5*time.Second)
		}
		w.token("set", wpd.TokenConfig{Claim: "groups=set"}, "read,append:a")
		ends("lacks the permission read", []string{"set"}, func() {
			_, err := w.Client().SetToken(w.ctx, "set", wpd.TokenChange{Remove: []string{"read:a"}})
			require.NoError(t, err)
		})
		w.token("gone", wpd.TokenConfig{Claim: "groups=gone"}, "read:a")
		ends(`token "gone" was revoked`, []string{"gone"}, func() { require.NoError(t, w.Client().RevokeToken(w.ctx, "gone")) })
		w.token("short", wpd.TokenConfig{Claim: "groups=short", Lifetime: 3 * time.Second}, "read:a")
		ends("lacks the permission read", []string{"base", "short"}, func() {})

		w.token("again", wpd.TokenConfig{Claim: "groups=gone"}, "read:a")
		ends("the issuer has withdrawn", []string{"gone"}, func() {
			next := oidctest.NewKey(t, "next")
			require.NoError(t, os.WriteFile(config.OIDCKeys, oidctest.Set(t, next), 0o600))
			w.client(0, next.Sign(time.Hour, inGroups("base")))
		})
	})
}

func TestClientOutlastsItsOIDCToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, key, _ := newOIDCWorld(t, 3)
		w.log("a")
		w.token("app", wpd.TokenConfig{Claim: "sub=" + oidctest.Subject}, "append,read:a")
		file := w.Credential("app.token")
		save := func(lifetime time.Duration) {
			require.NoError(t, os.WriteFile(file, []byte(key.Sign(lifetime, nil)), 0o600))
		}
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1500 * time.Millisecond))) // a JWT counts whole seconds
		save(2500 * time.Millisecond)
		c, err := w.dial(1, wpd.WithTokenFile(file)) // this node forwards
		require.NoError(t, err)
		w.outlast(c, func() { save(8 * time.Second) })
	})
}
