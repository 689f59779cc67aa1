package auth

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// linkWorld is an authorizer with the token "app", whose secret is wpd_app, and a Mux with every route.
type linkWorld struct {
	oneToken
	t   *testing.T
	a   *Authorizer
	mux *Mux

	mu      sync.Mutex
	stored  Token
	changed bool
	cutOff  bool
}

func (w *linkWorld) ClusterID() string { return "here" }

func (w *linkWorld) Tokens() ([]Token, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := w.changed
	w.changed = false
	return []Token{w.stored}, changed
}

func (w *linkWorld) Confirm(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cutOff {
		return errors.New("no leader")
	}
	return nil
}

func (w *linkWorld) change(f func(*Token)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.stored)
	w.stored.Version++
	w.changed = true
}

func (w *linkWorld) key(of string) secret.LinkKey {
	key, err := secret.NewLinkKey(of)
	require.NoError(w.t, err)
	return key
}

// inLinkWorld runs a test in fake time. A handler answers a request with the parameter follow only when its context ends.
func inLinkWorld(t *testing.T, grant string, test func(*testing.T, *linkWorld)) {
	bubble.Test(t, func(t *testing.T) {
		w := &linkWorld{t: t, a: newAuthorizer(t, api.Token{})}
		w.change(func(x *Token) {
			x.Token = api.Token{Name: "app", Allow: []string{grant}}
			x.Hash = secret.Hash("wpd_app")
			x.LinkKey = string(w.key("wpd_app").Public())
		})
		w.a.Attach(w)
		w.mux = NewMux(w.a)
		for action := range rules {
			if strings.Contains(action, " /") {
				w.mux.HandleFunc(action, func(out http.ResponseWriter, r *http.Request) {
					require.NotContains(t, r.URL.String()+r.RequestURI, "eyJ")
					if r.URL.Query().Has("follow") {
						<-r.Context().Done()
						http.Error(out, context.Cause(r.Context()).Error(), http.StatusOK)
					}
				})
			}
		}
		test(t, w)
		require.NotContains(t, w.auditLog(), "eyJ")
	})
}

func (w *linkWorld) auditLog() string {
	text, err := os.ReadFile(w.a.cfg.AuditLog)
	require.NoError(w.t, err)
	return string(text)
}

// sign returns a JWT of the token. By default it is for this cluster and a minute.
func (w *linkWorld) sign(l secret.Link) string {
	if l.Cluster == "" {
		l.Cluster = w.ClusterID()
	}
	if l.Expires == 0 {
		l.Expires = time.Now().Add(time.Minute).Unix()
	}
	jwt, err := w.key("wpd_app").Sign(l)
	require.NoError(w.t, err)
	return jwt
}

// want makes a request that also has the root token, which a link must replace.
func (w *linkWorld) want(code int, says, method, target string) {
	w.t.Helper()
	out, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
	r.Header.Set("Authorization", "Bearer "+rootSecret)
	w.mux.ServeHTTP(out, r)
	require.Equal(w.t, code, out.Code, "%s %.60s: %s", method, target, out.Body)
	require.Contains(w.t, out.Body.String(), says)
	require.NotContains(w.t, out.Body.String()+out.Header().Get("Location"), "eyJ")
}

func TestLinkAllowsOnlyFourRoutes(t *testing.T) {
	inLinkWorld(t, "admin", func(t *testing.T, w *linkWorld) {
		jwt := w.sign(secret.Link{Prefix: "a"})
		var allowed []string
		for action, r := range rules {
			if r.kind == kindOpen {
				continue
			}
			_, err := w.a.Begin(t.Context(), action, Credentials{Authorization: "Bearer " + jwt})
			require.ErrorIs(t, err, errLinkAsBearer, action)
			c, err := w.a.Begin(t.Context(), action, Credentials{Authorization: linkScheme + jwt})
			if err == nil {
				allowed = append(allowed, action)
				require.False(t, c.IsAdmin() || c.Sees("b"))
			} else {
				require.ErrorIs(t, err, errLinkRoute, action)
			}
		}
		require.ElementsMatch(t, []string{"GET /v1/entries", "GET /v1/entries/{name...}", "GET /v1/stream/{name...}", "GET /v1/value/{name...}"}, allowed)
		w.want(403, "only GET and HEAD", "DELETE", "/v1/stream/a?link="+jwt)
		w.want(307, "", "GET", "/v1//stream/a?link="+jwt)
	})
}

func TestLinkScope(t *testing.T) {
	inLinkWorld(t, "read:chat/*", func(t *testing.T, w *linkWorld) {
		for link, codes := range map[secret.Link]map[string]int{
			{Log: "chat/a"}: {
				"/chat/a?": 200, "/chat%2Fa?": 200, "/chat/ab?": 403, "/chat/a/b?": 403, "/chat/a~1?": 403, "/chat/A?": 403,
				"?prefix=chat/a&": 403, "?": 403, "/?": 403,
			},
			{Log: "chat/*"}:   {"/chat/a?": 403},
			{Log: "chat/a~1"}: {"/chat/a~1?": 200, "/chat/a?": 403, "?prefix=chat/a~1&": 403},
			{Log: "other"}:    {"/other?": 403},
			{Prefix: "chat/a"}: {
				"?prefix=chat/a&": 200, "?prefix=chat/a/b&": 200, "/chat/a?": 200, "/chat/ab?": 200,
				"?prefix=chat/&": 403, "?prefix=&": 403, "?": 403, "/chat/b?": 403, "/chat/b?prefix=chat/a&": 403,
			},
			{Prefix: "c"}: {"/chat/a?": 200, "?prefix=chat/&": 200, "?prefix=c&": 403, "/cash?": 403},
		} {
			for target, code := range codes {
				w.want(code, "", "GET", "/v1/entries"+target+"link="+w.sign(link))
			}
		}
		require.Contains(t, w.auditLog(), `"who":"app","credential":"link"`)
	})
}

func TestRefusedLinks(t *testing.T) {
	inLinkWorld(t, "admin", func(t *testing.T, w *linkWorld) {
		const path = "/v1/entries/a?"
		good := w.sign(secret.Link{Log: "a"})
		until := func(d time.Duration) string { return w.sign(secret.Link{Log: "a", Expires: time.Now().Add(d).Unix()}) }
		w.want(200, "", "GET", path+"%6Cink="+good)
		w.want(200, "", "GET", path+"link="+until(secret.LinkLifetimeMax+time.Minute))
		w.want(401, "longer than the limit", "GET", path+"link="+until(secret.LinkLifetimeMax+time.Hour))
		w.want(401, "has expired", "GET", path+"link="+until(0))
		w.want(401, "another cluster", "GET", path+"link="+w.sign(secret.Link{Log: "a", Cluster: "there"}))
		for _, query := range []string{"link", "link=", "link=" + good + "?from=1", "link=" + good + "&link=" + good, "link=wpd_app"} {
			w.want(401, "malformed", "GET", path+query)
		}

		byRoot, err := w.key(rootSecret).Sign(secret.Link{Cluster: w.ClusterID(), Expires: time.Now().Unix() + 1, Log: "a"})
		require.NoError(t, err)
		w.want(401, "no token has the key", "GET", path+"link="+byRoot)
	})
}

func TestLinkEnds(t *testing.T) {
	for says, c := range map[string]struct {
		change func(*linkWorld, *Token)
		after  time.Duration // until the follower ends
		code   int           // of a later request
		later  string        // its text, if that differs
	}{
		"the link has expired": {change: func(_ *linkWorld, x *Token) { x.Allow = []string{"read:a"} }, after: time.Minute, code: 401},
		"expired at":           {change: func(_ *linkWorld, x *Token) { x.Expires = time.Now().Add(9 * time.Second) }, after: 10 * time.Second, code: 401},
		"was revoked":          {change: func(_ *linkWorld, x *Token) { x.State = api.TokenRevoked }, after: time.Second, code: 401},
		"was suspended":        {change: func(_ *linkWorld, x *Token) { x.State = api.TokenSuspended }, after: time.Second, code: 401},
		"lacks the permission": {change: func(_ *linkWorld, x *Token) { x.Allow = []string{"append:a", "read:b"} }, after: time.Second, code: 403},
		"cannot tell":          {change: func(w *linkWorld, _ *Token) { w.cutOff = true }, after: 5 * time.Second, code: 503},
		`"app" was revoked`: {after: time.Second, code: 401, later: "no token has the key", change: func(w *linkWorld, x *Token) {
			x.Created = time.Now() // another token has taken the name
			x.Hash = secret.Hash("wpd_next")
			x.LinkKey = string(w.key("wpd_next").Public())
		}},
	} {
		t.Run(says, func(t *testing.T) {
			inLinkWorld(t, "read:*", func(t *testing.T, w *linkWorld) {
				link := "/v1/stream/a?link=" + w.sign(secret.Link{Log: "a"})
				began := time.Now()
				time.AfterFunc(time.Second, func() { w.change(func(x *Token) { c.change(w, x) }) })
				w.want(200, says, "GET", link+"&follow")
				require.InDelta(t, c.after.Seconds(), time.Since(began).Seconds(), 0.5)
				if c.after == time.Minute {
					require.Empty(t, w.auditLog(), "every follower ends so")
				}
				if c.later != "" {
					says = c.later
				}
				w.want(c.code, says, "GET", link)
			})
		})
	}
}
