package auth

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// linkScheme begins the Authorization that MoveLink makes of a link.
	linkScheme = "Link "
	// linkClockSkew is how far a signer's clock may be ahead when it gives a link the longest lifetime.
	linkClockSkew = 5 * time.Minute
)

var (
	errLinkExpired   = fmt.Errorf("%w: the link has expired; go on with a new one", api.ErrUnauthenticated)
	errLinkAsBearer  = fmt.Errorf("%w: a signed link is no token; it belongs in the parameter %s of an HTTP read", api.ErrUnauthenticated, secret.LinkParameter)
	errLinkElsewhere = fmt.Errorf("%w: the link is for another cluster", api.ErrUnauthenticated)
	errLinkSigner    = fmt.Errorf("%w: no token has the key that signed the link: its token is gone, or was created below feature level 9 or by an older client; "+
		"sign with a token from wpd token create", api.ErrUnauthenticated)
	errLinkRoute = fmt.Errorf("%w: a link allows only GET and HEAD at /v1/entries, /v1/stream and /v1/value", api.ErrNotAllowed)
)

// MoveLink returns the request with its signed link, if it has one, moved from the URL to the Authorization header.
// No handler, log or redirect can then repeat the link. It replaces the request's other credentials, so that a page
// which any origin serves gains nothing from the browser's client certificate.
func MoveLink(r *http.Request) *http.Request {
	var links, rest []string
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		key, value, _ := strings.Cut(pair, "=")
		if name, err := url.QueryUnescape(key); err == nil && name == secret.LinkParameter {
			links = append(links, value) // a JWT has no character that a URL escapes
		} else {
			rest = append(rest, pair)
		}
	}
	if links == nil {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = strings.Join(rest, "&")
	r.RequestURI = r.URL.RequestURI()
	r.Header.Set("Authorization", linkScheme+strings.Join(links, ",")) // several are malformed
	return r
}

// GoesByLink reports whether only a signed link, valid or not, decides what a request from MoveLink may do.
func (m *Mux) GoesByLink(r *http.Request) bool {
	_, ok := m.a.linkIn(r.Header.Get("Authorization"))
	return ok
}

// linkIn returns the JWT of a link, unless the node ignores credentials.
func (a *Authorizer) linkIn(authorization string) (jwt string, ok bool) {
	if a == nil || a.cfg.Mode == Off {
		return "", false
	}
	return strings.CutPrefix(authorization, linkScheme)
}

// refusedLink is the caller of a link that does not lead to a token.
var refusedLink = newIdentity(byLink, "unknown", access{})

// beginByLink is Begin for a signed link. The caller is the token that has signed, so that the link follows each change of it.
func (c *Call) beginByLink(ctx context.Context, jwt string) error {
	c.who = refusedLink
	link, key, err := secret.VerifyLink(jwt)
	if err != nil {
		return fmt.Errorf("%w: the link %w", api.ErrUnauthenticated, err)
	}
	c.link = &link
	now := time.Now()
	switch {
	case c.linkHasExpired(now):
		return errLinkExpired
	case link.Expires > now.Add(secret.LinkLifetimeMax+linkClockSkew).Unix():
		return fmt.Errorf("%w: the link is valid for longer than the limit of %v", api.ErrUnauthenticated, secret.LinkLifetimeMax)
	}
	c.who, err = c.a.findBy(ctx, func() (*identity, error) {
		signer := c.a.linkSigners[string(key)]
		switch {
		case c.a.meta != nil && c.a.meta.ClusterID() != link.Cluster:
			return nil, errLinkElsewhere
		case signer == nil:
			return nil, errLinkSigner
		}
		return signer, nil
	})
	if err == nil && !c.rule.links {
		return errLinkRoute
	}
	return err
}

func (c *Call) linkHasExpired(now time.Time) bool {
	return c.link != nil && now.Unix() >= c.link.Expires
}

// checkLinkScope returns an error if the call has a link, and that does not cover the target.
func (c *Call) checkLinkScope(t target) error {
	switch link := c.link; {
	case link == nil:
	case link.Prefix != "" && !strings.HasPrefix(t.name, link.Prefix):
		return fmt.Errorf("%w: the link is only for the logs under the prefix %.300q", api.ErrNotAllowed, link.Prefix)
	case link.Prefix == "" && (t.prefix || t.name != link.Log):
		return fmt.Errorf("%w: the link is only for log %.300q", api.ErrNotAllowed, link.Log)
	}
	return nil
}

// ByLink reports whether the caller has only a signed link. Such a call must change nothing.
func (c *Call) ByLink() bool { return c != nil && c.link != nil }

// SignsLinks reports whether this node accepts the links that the caller signs.
func (c *Call) SignsLinks() bool { return c == nil || c.who == anonymous || c.who.linkKey != "" }
