package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
)

// TestTokens uses tokens as docs/operations/tokens.md says, and then looks for the secrets in all output.
func TestTokens(t *testing.T) {
	const root, payload = "planted-root-token-1234", "planted-payload"
	wrong := secret.New()
	rootFile, audit := clitest.InputFile(t, root+"\n"), filepath.Join(t.TempDir(), "audit")
	settings := []string{"--bucket", "mem://", "--root-token-file", rootFile, "--audit-log", audit, "--log-level", "debug"}
	plain := &clitest.World{T: t}
	require.Contains(t, plain.Fails(exit.Usage, append([]string{"serve", "--insecure"}, settings...)...), "needs TLS")
	server := plain.Start(append([]string{"serve", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"}, settings...)...)
	var addrs []string
	require.Eventually(t, func() bool {
		addrs = regexp.MustCompile(`ready grpc=(\S+) http=(\S+)\n`).FindStringSubmatch(server.Said())
		return addrs != nil
	}, time.Minute, 10*time.Millisecond)
	input := clitest.InputFile(t, payload+"\n")
	as := func(token string) *clitest.World {
		return &clitest.World{T: t, Flags: []string{"--addr", addrs[1], "--token-file", clitest.InputFile(t, token)}}
	}
	var shown strings.Builder
	show := func(text string) string {
		shown.WriteString(text)
		return text
	}
	get := func(path, token string) int {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addrs[2]+path, nil)
		require.NoError(t, err)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		_, err = io.Copy(&shown, response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}

	admin := as(root)
	shopSecret := admin.OK("token", "create", "shop", "--allow", "create,append,read:orders/*", "--expires", "30d", "--max-logs", "1")
	require.Regexp(t, `\Awpd_[\w-]{43}\n\z`, shopSecret)
	shopSecret = strings.TrimSpace(shopSecret)
	monitor := strings.TrimSpace(admin.OK("token", "create", "monitor", "--allow", "metrics"))
	shop := as(shopSecret)
	admin.OK("log", "create", "private")
	for range 2 { // the second finds the log there, although the quota is used up
		shop.OK("append", "orders/eu", input, "--create")
	}
	require.Contains(t, shop.OK("read", "orders/eu"), payload)
	require.NotContains(t, shop.OK("log", "list"), "private")
	appender := as(admin.OK("token", "create", "appender", "--allow", "append:orders/eu"))
	appender.OK("append", "orders/eu", input)
	show(appender.Fails(exit.NotAllowed, "read", "orders/eu"))
	show(shop.Fails(exit.Limit, "log", "create", "orders/us"))
	show(shop.Fails(exit.NotAllowed, "append", "private", input))
	show(shop.Fails(exit.NotAllowed, "token", "list"))
	show(as(monitor).OK("status"))
	require.Contains(t, show(plain.Fails(exit.NotAllowed, "log", "list", "--addr", addrs[1])), "no token")
	require.Contains(t, show(as(wrong).Fails(exit.NotAllowed, "log", "list")), "unknown token")
	show(admin.Fails(exit.Conflict, "token", "create", "shop", "--allow", "admin"))
	show(admin.Fails(exit.Usage, "token", "create", "x", "--allow", "read"))
	show(admin.Fails(exit.Usage, "token", "revoke", shopSecret))
	show(admin.Fails(exit.NotFound, "token", "revoke", "nobody"))
	require.Regexp(t, `shop +secret +active .* 1 of 1 .*create,append,read:orders/\*`, show(admin.OK("token", "list")))

	for path, want := range map[string][4]int{
		"/healthz": {200, 200, 200, 200}, "/metrics": {401, 403, 200, 200}, "/nothing": {401, 404, 404, 404},
		"/loglevel": {401, 403, 403, 200}, "/debug/pprof/cmdline": {401, 403, 403, 200},
	} {
		require.Equal(t, want, [4]int{get(path, ""), get(path, shopSecret), get(path, monitor), get(path, root)}, path)
	}

	admin.OK("token", "revoke", "shop")
	require.Contains(t, show(shop.Fails(exit.NotAllowed, "read", "orders/eu")), "was revoked")
	require.NotContains(t, admin.OK("token", "list"), "shop")
	show(admin.OK("token", "list", "--all", "-o", "json"))
	t.Setenv("WPD_TOKEN", shopSecret)
	show(plain.OK(append([]string{"config", "show"}, settings...)...))
	show(server.Said())

	lines, err := os.ReadFile(audit)
	require.NoError(t, err)
	var calls []string
	for text := range strings.Lines(show(string(lines))) {
		var line struct{ Who, Action, Log, Result, Peer string }
		require.NoError(t, json.Unmarshal([]byte(text), &line))
		require.NotEmpty(t, line.Peer)
		calls = append(calls, strings.Join([]string{line.Who, filepath.Base(line.Action), line.Log, line.Result}, " "))
	}
	require.Subset(t, calls, []string{
		"root CreateToken  ok", "shop CreateLog orders/eu ok", "shop CreateLog orders/us failed", "shop GetLog private denied",
		"appender Read orders/eu denied", "unknown Hello  denied", "monitor loglevel  denied", "root loglevel  ok", "root RevokeToken  ok",
	})
	for _, planted := range []string{root, wrong, shopSecret, monitor, payload} {
		require.NotContains(t, shown.String(), planted)
	}
}
