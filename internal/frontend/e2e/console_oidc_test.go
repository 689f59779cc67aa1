package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/auth/oidc/oidctest"
	"github.com/wpd-io/wpd/node"
)

func TestOIDCToken(t *testing.T) {
	config, key := withTokens(t), oidctest.NewKey(t, "k")
	config.OIDCIssuer = oidctest.Issuer
	config.OIDCAudience = oidctest.Audience
	config.OIDCKeys = key.File()
	w := open(t, node.Config{Auth: config})
	w.token("shop", wpd.TokenConfig{Claim: "scope=shop"}, "create:shop/*")
	jwt := key.Sign(time.Hour, oidctest.Claims{"scope": "openid shop"})
	require.Subset(t, w.call(200, jwt, "console/WhoAmI", "{}"), object{"kind": "oidc", "name": oidctest.Subject, "grants": []any{"create:shop/*"}})
	w.call(200, jwt, logService+"CreateLog", `{"name":"shop/orders"}`)
	w.call(403, jwt, logService+"CreateLog", `{"name":"secret"}`)
	w.call(401, key.Sign(-time.Second, oidctest.Claims{"scope": "shop"}), "console/WhoAmI", "{}")
}
