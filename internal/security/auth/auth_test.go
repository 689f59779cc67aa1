package auth

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

const rootSecret = "0123456789abcdef"

// oneToken is metadata with one token, whose secret is wpd_app, and one log.
type oneToken struct {
	token api.Token
	told  bool
}

func (m *oneToken) Tokens() ([]Token, bool) {
	changed := !m.told
	m.told = true
	return []Token{{Token: m.token, Hash: secret.Hash("wpd_app")}}, changed
}
func (*oneToken) Confirmed() time.Time { return time.Time{} }

func (*oneToken) ClusterID() string                            { return "" }
func (*oneToken) SnapshotLogs(fragment.LogID) ([]string, bool) { return nil, false }

func (*oneToken) LogName(fragment.LogID) (string, bool) { return "orders/a", false }
func (*oneToken) Confirm(context.Context) error         { return nil }

func newAuthorizer(t testing.TB, token api.Token) *Authorizer {
	dir := t.TempDir()
	c := Config{RootTokenFile: filepath.Join(dir, "root"), AuditLog: filepath.Join(dir, "audit"), Logger: slog.New(slog.DiscardHandler)}
	require.NoError(t, os.WriteFile(c.RootTokenFile, []byte(rootSecret+"\r\n"), 0o600))
	a, err := New(c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, a.Close()) })
	a.Attach(&oneToken{token: token})
	return a
}

func beginAppend(t testing.TB, a *Authorizer, token string) (*Call, error) {
	return a.Begin(t.Context(), "wpd.log.v1.LogService/Append", Credentials{Authorization: "Bearer " + token})
}

func TestParseGrant(t *testing.T) {
	for text, want := range map[string]string{"read, append:a/*": "append,read:a/*", "admin": "admin:*", "metrics:*": "metrics", "trim:a": "trim:a"} {
		g, err := ParseGrant(text)
		require.NoError(t, err)
		require.Equal(t, want, g.String())
	}
	for _, text := range []string{"", "read", "read:", "admin:", ":a", "write:a", "read:*a", "read:a**", "read:a/", "read:a b", "metrics:a", "read:a\n"} {
		_, err := ParseGrant(text)
		require.ErrorIs(t, err, api.ErrInvalid, text)
	}
}

func TestNoRuleIsDenied(t *testing.T) {
	a := newAuthorizer(t, api.Token{})
	_, err := a.Begin(t.Context(), "wpd.log.v1.LogService/New", Credentials{Authorization: "Bearer " + rootSecret})
	require.ErrorIs(t, err, api.ErrNotAllowed)
	require.Panics(t, func() { NewMux(nil).Handle("GET /new", http.NotFoundHandler()) })
	for action, r := range rules {
		login := action == "kafka/ApiVersions" || strings.HasPrefix(action, "kafka/SASL")
		require.Equal(t, strings.Contains(action, "ealth") || action == "GET /readyz" || login, r.kind == kindOpen, action)
	}
}

func TestRouteOnLog(t *testing.T) {
	const pattern = "GET /test/{name...}"
	rules[pattern] = onLog(Read, "name")
	defer delete(rules, pattern)
	bubble.Test(t, func(t *testing.T) {
		a := newAuthorizer(t, api.Token{Name: "app", Allow: []string{"read:orders/*"}, Expires: time.Now().Add(time.Minute)})
		mux := NewMux(a)
		mux.HandleFunc(pattern, func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			require.ErrorContains(t, context.Cause(r.Context()), "expired")
		})
		get := func(path string) int {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
			r.Header.Set("Authorization", "bearer wpd_app")
			mux.ServeHTTP(w, r)
			return w.Code
		}
		require.Equal(t, http.StatusForbidden, get("/test/x%0A%22%1B"))
		require.NoError(t, os.Rename(a.cfg.AuditLog, a.cfg.AuditLog+".1"))
		require.Equal(t, http.StatusOK, get("/test/orders/a"))
		require.Equal(t, http.StatusUnauthorized, get("/test/orders/a"))

		first, err := os.ReadFile(a.cfg.AuditLog + ".1")
		require.NoError(t, err)
		var line auditLine
		require.NoError(t, json.Unmarshal(first, &line), "one line for one denial")
		require.Equal(t, []string{"app", pattern, "x\n\"\x1b", "denied"}, []string{line.Who, line.Action, line.Log, line.Result})
		rest, err := os.ReadFile(a.cfg.AuditLog)
		require.NoError(t, err)
		require.Equal(t, 2, strings.Count(string(rest), "expired"))
	})
}

func TestRootRotation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newAuthorizer(t, api.Token{})
		c, err := beginAppend(t, a, rootSecret)
		require.NoError(t, err)
		ctx, cancel := context.WithCancelCause(t.Context())
		defer c.Watch(cancel)()
		write := func(content string) {
			require.NoError(t, os.WriteFile(a.cfg.RootTokenFile, []byte(content), 0o600))
			time.Sleep(2 * time.Second)
		}
		for _, content := range []string{"", "short", "with spaces in the middle", "#production-root-token"} {
			write(content)
			_, err := New(a.cfg)
			require.ErrorIs(t, err, api.ErrInvalid)
		}
		write(rootSecret + "\nanother-root-token\n")
		require.NoError(t, ctx.Err())
		write("\ufeff#production-root-token\r\n\r\nanother-root-token # since May\r\n#" + rootSecret)
		for _, comment := range []string{"#production-root-token", "production-root-token", "#" + rootSecret} {
			_, err = beginAppend(t, a, comment)
			require.ErrorIs(t, err, api.ErrUnauthenticated)
		}
		require.ErrorContains(t, context.Cause(ctx), "removed")
		_, err = beginAppend(t, a, "another-root-token")
		require.NoError(t, err)
	})
}

func TestQuotaGivesARetryHint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, err := beginAppend(t, newAuthorizer(t, api.Token{AppendBytesPerSec: 100}), "wpd_app")
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var busy *api.BusyError
		require.ErrorAs(t, c.Charge(ctx, 400), &busy)
		require.Equal(t, 3*time.Second, busy.RetryAfter)

		require.NoError(t, c.Charge(t.Context(), 100))
		done := make(chan error)
		for range waitersMax + 1 {
			go func() { done <- c.Charge(t.Context(), 100) }()
		}
		require.ErrorAs(t, <-done, &busy)
		for range waitersMax {
			require.NoError(t, <-done)
		}
	})
}

// BenchmarkBatch is what authorization adds to a batch, without the look-up of the log's name.
func BenchmarkBatch(b *testing.B) {
	c, err := beginAppend(b, newAuthorizer(b, api.Token{Allow: []string{"append:orders/*"}}), "wpd_app")
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		if c.AllowID(b.Context(), Append, 1) != nil || c.Charge(b.Context(), 1024) != nil {
			b.Fatal("denied")
		}
	}
}
