package e2e

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	linkBase  = "https://logs.example.com"
	otherPage = "https://app.example.com"
)

// linkAPI is a node that requires tokens, and a backend whose token "app" may read chat/*.
type linkAPI struct {
	*linesAPI
	backend *wpd.Client
}

func newLinkAPI(t *testing.T, c node.Config) linkAPI {
	c.Listen = "127.0.0.1:0"
	if c.Auth == (node.AuthConfig{}) {
		c.Auth = withTokens(t)
	}
	a := linkAPI{linesAPI: newLinesAPI(t, c)}
	a.backend = a.dial(wpd.WithToken(a.token("app")))
	return a
}

func (a linkAPI) token(name string) string {
	_, text, err := a.Client().CreateToken(a.t.Context(), name, wpd.TokenConfig{Allow: []string{"read:chat/*"}})
	require.NoError(a.t, err)
	return text
}

func (a linkAPI) dial(opts ...wpd.Option) *wpd.Client {
	c, err := wpd.Dial(a.t.Context(), a.Addr().String(), opts...)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { require.NoError(a.t, c.Close()) })
	return c
}

// link returns the path and the query of a log's link.
func (a linkAPI) link(name string, lifetime time.Duration) string {
	link, err := a.backend.Link(a.t.Context(), linkBase+"/", name, lifetime)
	require.NoError(a.t, err)
	return strings.TrimPrefix(link, linkBase)
}

func (a linkAPI) prefixLink(prefix string, lifetime time.Duration) string {
	link, err := a.backend.PrefixLink(a.t.Context(), linkBase, prefix, lifetime)
	require.NoError(a.t, err)
	return strings.TrimPrefix(link, linkBase)
}

func (a linkAPI) asRoot(code int, method, path, body string, headers ...string) string {
	a.t.Helper()
	text, _ := a.want(code, method, path, body, append(headers, "Authorization", "Bearer "+root)...)
	return text
}

// atRoute returns a log's link for another route than entries.
func atRoute(route, link string) string { return strings.Replace(link, "/entries/", "/"+route+"/", 1) }

func TestLinkServesAPageOfAnyOrigin(t *testing.T) {
	logFile, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, logFile.Close()) })
	tokens := withTokens(t)
	a := newLinkAPI(t, node.Config{Auth: tokens, Logger: slog.New(slog.NewTextHandler(logFile, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	a.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	link := a.link("chat/a", 0)
	a.want(404, "GET", link, "")
	a.create("chat/a", wpd.LogConfig{})
	a.create("chat/files", wpd.LogConfig{})
	a.asRoot(200, "POST", "entries/chat/a", numbered(1, 3))
	value := strings.Repeat("v", 3<<20)
	a.asRoot(200, "POST", "value/chat/files", value)
	files := a.link("chat/files", 0)
	line, _ := a.want(200, "GET", files+"&large_values", "")

	for _, c := range []struct {
		method, path string
		code         int
		says         string
	}{
		{"GET", link + "&from=-1", 200, `"lsn":3`},
		{"GET", link + "&backward&from=3&limit=1", 200, `"lsn":2`},
		{"GET", link + "&where=" + url.QueryEscape("lsn == 2"), 200, `"lsn":2`},
		{"GET", atRoute("stream", link), 200, "123"},
		{"GET", atRoute("stream", link) + "&offset=-1&live=long-poll", 200, "123"},
		{"HEAD", atRoute("stream", link), 200, ""},
		{"GET", atRoute("value", files) + "&lsn=" + values(t, line, "lsn"), 200, value},
		{"GET", a.prefixLink("chat/", 0), 200, `"log":"chat/a"`},
		{"GET", link + "&nonsense", 400, "unknown"},
		{"GET", link + "x", 401, "the link"},
		{"GET", strings.Replace(link, "chat/a", "chat/files", 1), 403, `only for log "chat/a"`},
		{"GET", a.link("a", 0), 403, "lacks the permission read"},
		{"GET", atRoute("snapshot", link), 403, "only GET and HEAD"},
		{"POST", link, 403, "only GET and HEAD"},
		{"PUT", atRoute("stream", a.link("chat/new", 0)), 403, "only GET and HEAD"},
	} {
		text, h := a.want(c.code, c.method, c.path, "", "Origin", otherPage)
		require.True(t, strings.Contains(text, c.says), "%.80s: %.200s", c.path, text)
		require.NotContains(t, text, "eyJ")
		require.Equal(t, otherPage, h.Get("Access-Control-Allow-Origin"), c.path)
		require.Empty(t, h.Get("Access-Control-Allow-Credentials"))
		require.Contains(t, h.Get("Cache-Control"), "no-store", c.path)
	}
	_, h := a.want(204, "OPTIONS", link, "", "Origin", otherPage, "Access-Control-Request-Headers", "last-event-id")
	require.Contains(t, h.Get("Access-Control-Allow-Headers"), "Last-Event-ID")
	a.asRoot(403, "GET", "entries/chat/a", "", "Origin", otherPage)

	_, query, _ := strings.Cut(link, "?")
	for _, path := range []string{"/v1/stream", "/v1/entries//chat/a", "/debug/pprof"} {
		text, h := a.want(307, "GET", path+"?"+query, "")
		require.NotContains(t, text+h.Get("Location"), "eyJ")
	}
	a.want(401, "GET", "entries/chat/a&"+query, "")
	audit, err := os.ReadFile(tokens.AuditLog)
	require.NoError(t, err)
	require.Contains(t, string(audit), `"credential":"link"`)
	metrics := a.asRoot(200, "GET", "/metrics", "")
	require.Contains(t, metrics, `wpd_auth_failures_total{credential="link"} 1`)
	logged, err := os.ReadFile(logFile.Name())
	require.NoError(t, err)
	require.NotContains(t, string(audit)+metrics+string(logged), "eyJ")
}

func TestLinkReadsALogNamedAfterAnAddress(t *testing.T) {
	const name = "user:ann+1@example.com"
	a := newLinkAPI(t, node.Config{})
	_, token, err := a.Client().CreateToken(t.Context(), "users", wpd.TokenConfig{Allow: []string{"read:user:*"}})
	require.NoError(t, err)
	a.backend = a.dial(wpd.WithToken(token))
	a.create(name, wpd.LogConfig{})
	a.asRoot(200, "POST", "entries/"+name, numbered(1, 3))

	link := a.link(name, 0)
	got, _ := eventsOf(t, a.open(200, "GET", link+"&from=-2&live=sse", "")).until("caught_up")
	require.Equal(t, []string{" 2 2", " 3 3"}, got)
	require.Equal(t, []string{"3 2", "1"}, a.scrollBack(link+"&limit=2", "tail"))
	a.says(200, "GET", atRoute("stream", link), "", "123")
	a.says(200, "GET", strings.Replace(link, name, url.QueryEscape(name), 1), "", `"lsn":3`)
	a.says(200, "GET", a.prefixLink("user:ann+", 0), "", `"log":"`+name+`"`)
	a.says(403, "GET", strings.Replace(link, "+1", "+2", 1), "", "only for log")
}

func TestLinkOpensNoOriginWithoutTokens(t *testing.T) {
	for _, tokens := range []node.AuthConfig{{}, {AuditLog: filepath.Join(t.TempDir(), "audit")}} {
		a := linkAPI{linesAPI: newLinesAPI(t, node.Config{Listen: "127.0.0.1:0", Auth: tokens})}
		a.backend = a.dial(wpd.WithToken(secret.New()))
		a.want(200, "GET", a.link("a", 0), "")
		a.want(403, "GET", a.link("a", 0), "", "Origin", otherPage)
	}
}

func TestLinkFollowerResumesAfterItsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		link  func(linkAPI, time.Duration) string
		start string // the parameter that takes an event's id, with its first value
	}{
		"stream":  {func(a linkAPI, d time.Duration) string { return atRoute("stream", a.link("chat/a", d)) }, "offset=-1"},
		"entries": {func(a linkAPI, d time.Duration) string { return a.link("chat/a", d) }, "from=-50"},
		"prefix":  {func(a linkAPI, d time.Duration) string { return a.prefixLink("chat/", d) }, "from=earliest"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newLinkAPI(t, node.Config{})
			a.create("chat/a", wpd.LogConfig{ContentType: "text/plain"})
			start := c.start
			follow := func(lifetime time.Duration) *http.Response {
				r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+a.HTTPAddr().String()+c.link(a, lifetime)+"&live=sse&"+start, nil)
				require.NoError(t, err)
				response, err := a.client.Do(r)
				require.NoError(t, err)
				t.Cleanup(func() { _ = response.Body.Close() })
				return response
			}
			// finish reads to the end, and keeps the last id as an EventSource does.
			finish := func(response *http.Response, why string) string {
				text, err := io.ReadAll(response.Body)
				require.NoError(t, err)
				require.Regexp(t, `event: error\ndata:\{"error":"[^\n]*`+why+`[^\n]*","status":401[^\n]*\}\n(id:.*\n)?\n$`, string(text))
				for line := range strings.Lines(string(text)) {
					if id, ok := strings.CutPrefix(line, "id:"); ok {
						parameter, _, _ := strings.Cut(start, "=")
						start = parameter + "=" + url.QueryEscape(strings.TrimSpace(id))
					}
				}
				return string(text)
			}

			a.asRoot(200, "POST", "entries/chat/a", `{"data":"<first>"}`)
			response := follow(time.Second)
			for response.StatusCode == http.StatusUnauthorized { // the machine has paused
				response = follow(time.Second)
			}
			all := finish(response, "the link has expired")
			a.asRoot(200, "POST", "entries/chat/a", `{"data":"<second>"}`)

			response = follow(time.Hour)
			var seen bytes.Buffer
			for !strings.Contains(seen.String(), "<second>") {
				_, err := io.CopyN(&seen, response.Body, 1)
				require.NoError(t, err, seen.String())
			}
			require.NoError(t, a.Client().RevokeToken(t.Context(), "app"))
			all += seen.String() + finish(response, "was revoked")
			require.Equal(t, 1, strings.Count(all, "<first>"))
			require.Equal(t, 1, strings.Count(all, "<second>"))
		})
	}
}

// A slow reader never waits at the tail, and the node has its entries at hand.
func TestLinkEndsInsideABacklog(t *testing.T) {
	t.Parallel()
	a := newLinkAPI(t, node.Config{})
	const mebibytes = 24 // more than the sockets hold
	mebibyte := strings.Repeat("x", 1<<20-100)
	a.create("chat/a", wpd.LogConfig{ContentType: "text/plain"})
	for range mebibytes {
		a.asRoot(204, "POST", "stream/chat/a", mebibyte, "Content-Type", "text/plain")
	}
	a.create("chat/file", wpd.LogConfig{})
	value := a.asRoot(200, "POST", "value/chat/file", strings.Repeat(mebibyte, mebibytes))
	link := a.link("chat/a", 0)
	responses := make(map[string]*http.Response)
	for name, path := range map[string]string{
		"entries": link, "follow": link + "&follow", "events": link + "&live=sse", "stream": atRoute("stream", link) + "&offset=-1&live=sse",
		"prefix": a.prefixLink("chat/a", 0) + "&follow", "value": atRoute("value", a.link("chat/file", 0)) + "&lsn=" + values(t, value, "lsn"),
	} {
		responses[name] = a.open(200, "GET", path, "")
	}

	idle := a.open(200, "GET", atRoute("stream", link)+"&offset=now&live=sse", "")
	require.NoError(t, a.Client().RevokeToken(t.Context(), "app"))
	_, err := io.Copy(io.Discard, idle.Body) // it ends when the node has ended the token's calls
	require.NoError(t, err)
	for name, response := range responses {
		n, _ := io.Copy(io.Discard, response.Body) // some are broken off
		assert.Less(t, n, int64(mebibytes-1)<<20, name)
	}
}

func TestLinkDoesNotRenewATimeToLive(t *testing.T) {
	t.Parallel()
	a := newLinkAPI(t, node.Config{})
	link := a.link("chat/a", 0)
	a.asRoot(201, "PUT", "stream/chat/a", "x", "Stream-TTL", "1")
	status := func(path string) int {
		response, err := a.client.Get("http://" + a.HTTPAddr().String() + path)
		require.NoError(t, err)
		t.Cleanup(func() { _ = response.Body.Close() }) // followers stay open
		return response.StatusCode
	}
	status(link + "&follow")
	status(link + "&live=sse")
	status(atRoute("stream", link) + "&offset=now&live=sse")
	status(a.prefixLink("chat/", 0) + "&follow")
	deadline := time.Now().Add(time.Minute)
	for status(link) != http.StatusNotFound {
		require.True(t, time.Now().Before(deadline), "the log has not expired")
		status(link + "&backward&limit=1")
		status(atRoute("stream", link))
		status(atRoute("value", link) + "&lsn=1")
		time.Sleep(100 * time.Millisecond)
	}
}

func TestLinkFollowsTheTokenFile(t *testing.T) {
	a := newLinkAPI(t, node.Config{})
	a.create("chat/a", wpd.LogConfig{})
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte(a.token("rotated")), 0o600))
	a.backend = a.dial(wpd.WithTokenFile(file))
	old := a.link("chat/a", 0)
	a.want(200, "GET", old, "")

	require.NoError(t, a.Client().RevokeToken(t.Context(), "rotated"))
	a.says(401, "GET", old, "", "was revoked")
	require.NoError(t, os.WriteFile(file, []byte(a.token("rotated")+"\n"), 0o600))
	a.says(401, "GET", old, "", "no token has the key")
	_, err := a.backend.Log(t.Context(), "chat/a") // a refusal makes the client read the file at once
	require.NoError(t, err)
	a.want(200, "GET", a.link("chat/a", 0), "")
}

func TestLinkAtStatelessAndReadOnlyNodes(t *testing.T) {
	bucket := "file://" + t.TempDir()
	start := func(c node.Config) linkAPI {
		c.Bucket, c.Auth = bucket, withTokens(t)
		c.Listen, c.HTTPListen, c.HTTPAPI.Enabled = "127.0.0.1:0", "127.0.0.1:0", true
		n, err := node.Open(t.Context(), c)
		require.NoError(t, err)
		a := linkAPI{linesAPI: &linesAPI{Node: n, t: t, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}}
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		return a
	}
	writer := start(node.Config{Stateless: true})
	writer.create("chat/a", wpd.LogConfig{})
	writer.asRoot(200, "POST", "entries/chat/a", numbered(1, 1))
	token := wpd.WithToken(writer.token("app"))
	reader := start(node.Config{ReadOnly: true})
	for _, signer := range []linkAPI{writer, reader} {
		signer.backend = signer.dial(token)
		writer.says(200, "GET", signer.link("chat/a", 0), "", `"lsn":1`)
		reader.says(200, "GET", signer.link("chat/a", 0), "", `"lsn":1`)
	}
}

func TestLinkErrorsReachTheBackend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.FoundingLevel = fsm.LevelLinks - 1 }))
		refuses := func(c *wpd.Client, says, base, name string, lifetime time.Duration) {
			t.Helper()
			for _, sign := range []func(context.Context, string, string, time.Duration) (string, error){c.Link, c.PrefixLink} {
				_, err := sign(w.ctx, base, name, lifetime)
				require.ErrorIs(t, err, wpd.ErrInvalid)
				require.ErrorContains(t, err, says)
			}
		}
		old := w.client(0, w.token("old", wpd.TokenConfig{}, "read:*"))
		refuses(old, "wpd cluster upgrade", linkBase, "a", 0)
		_, _, err := w.Node(0).Node().UpgradeCluster(w.ctx)
		require.NoError(t, err)
		refuses(old, "create a new token", linkBase, "a", 0)
		refuses(w.client(0, w.root()), "this client has none", linkBase, "a", 0)
		refuses(w.Node(0).Node().Client(), "this client has none", linkBase, "a", 0)

		app := w.client(0, w.token("app", wpd.TokenConfig{}, "read:*"))
		refuses(app, "a link needs", linkBase, "", 0)
		refuses(app, "lifetime", linkBase, "a", -1)
		refuses(app, "lifetime", linkBase, "a", secret.LinkLifetimeMax+1)
		for _, base := range []string{"", "logs.example.com:7073", "ftp://x", "https://", "https://x?y", "https://x#y", "https://u:p@x"} {
			refuses(app, "base URL", base, "a", 0)
		}
	})
}

func TestLinkNamesItsLogWhateverTheCharacters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		app := w.client(0, w.token("app", wpd.TokenConfig{}, "read:*"))
		parse := func(link string, err error) (*url.URL, secret.Link) {
			require.NoError(t, err)
			u, err := url.Parse(link)
			require.NoError(t, err)
			claims, _, err := secret.VerifyLink(u.Query().Get("link"))
			require.NoError(t, err)
			return u, claims
		}
		parse(app.Link(w.ctx, linkBase, "a", 0))
		w.Kill(0) // only the first link asks a node
		for _, name := range []string{"chat/user:ann+1@example.com", "k=v~1", "a?b#c&link=d%41 e"} {
			u, claims := parse(app.Link(w.ctx, linkBase+"/wpd/", name, 0))
			require.Equal(t, "/wpd/v1/entries/"+name, u.Path)
			require.Equal(t, name, claims.Log)
			require.WithinRange(t, time.Unix(claims.Expires, 0), time.Now().Add(15*time.Minute), time.Now().Add(15*time.Minute+time.Second))

			u, claims = parse(app.PrefixLink(w.ctx, linkBase, name, 0))
			require.Equal(t, name, u.Query().Get("prefix"))
			require.Equal(t, name, claims.Prefix)
		}
	})
}
