package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func TestOverHTTP(t *testing.T) {
	const root = "a-root-token-for-a-test"
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "root.token")
	require.NoError(t, os.WriteFile(file, []byte(root), 0o600))
	n, err := node.Open(ctx, node.Config{
		Bucket: "mem://", HTTPListen: "127.0.0.1:0", Registerer: prometheus.NewRegistry(),
		HTTPAPI: node.HTTPAPIConfig{Enabled: true}, Auth: node.AuthConfig{RootTokenFile: file, AuditLog: file + ".audit"},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Create(ctx, "shop/orders", wpd.LogConfig{})
	require.NoError(t, err)
	(&cursorWorld{T: t, ctx: ctx, log: log}).add(10)
	token := func(name string, allow ...string) string {
		_, secret, err := n.Client().CreateToken(ctx, name, wpd.TokenConfig{Allow: allow})
		require.NoError(t, err)
		return secret
	}
	reader, other := token("reader", "read,cursor:shop/*"), token("other", "create,append,trim,delete:*", "read:shop")
	do := func(secret, request string, status int, want string) string {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		r, err := http.NewRequestWithContext(ctx, method, "http://"+n.HTTPAddr().String()+path, nil)
		require.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+secret)
		if strings.HasPrefix(request, "POST /v1/stream/") {
			r.Header.Set("Stream-Closed", "true")
		}
		response, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Equal(t, status, response.StatusCode, "%s: %s", request, body)
		require.Contains(t, string(body), want, request)
		return string(body)
	}
	const c, zero = " /v1/cursor/billing/shop/orders", "0000000000000000_00000000000000"
	for _, request := range []string{"GET /v1/cursors/shop/orders", "GET" + c, "POST" + c, "PUT" + c + "?offset=now", "DELETE" + c} {
		do("wrong", request, 401, "")
		do(other, request, 403, "lacks the permission")
	}
	viewer := token("viewer", "read:shop/*")
	do(viewer, "GET /v1/cursors/shop/orders", 200, "[]")
	for _, request := range []string{"POST" + c, "PUT" + c + "?offset=now", "PUT" + c + "?epoch=1&offset=" + zero + "04", "DELETE" + c} {
		do(viewer, request, 403, "lacks the permission cursor")
	}
	do(reader, "GET /v1/cursors/shop/orders", 200, "[]")
	do(reader, "GET"+c, 404, "billing")
	require.Regexp(t, `"offset":"`+zero+`00_\w+","epoch":1,`, do(reader, "POST"+c, 200, ""))
	do(reader, "PUT"+c+"?epoch=1&offset="+zero+"04", 200, zero+"04")
	do(reader, "GET"+c, 200, `"lag":6`)
	require.Regexp(t, `"offset":"`+zero+`04_\w+","epoch":2,`, do(reader, "POST"+c+"?offset=now", 200, ""))
	do(reader, "PUT"+c+"?epoch=1&offset="+zero+"05", 409, "fenced")
	for _, query := range []string{"", "?epoch=2", "?epoch=&offset=" + zero + "05", "?epok=2&offset=now", "?offset=5", "?offset=" + zero + "11", "?hold=yes"} {
		do(reader, "PUT"+c+query, 400, "")
	}
	do(reader, "PUT"+c+"?hold=true", 403, "trim")
	do(root, "PUT"+c+"?hold=true&offset=-1", 200, `"hold":true`)
	do(reader, "GET /v1/cursors/shop/orders", 200, `"lag":10`)
	require.NotContains(t, do(root, "GET /metrics", 200, `wpd_cursor_lag_entries{cursor="billing",log="@1"} 10`), "orders")
	do(root, "GET /v1/stream/$cursors/01", 400, "")
	for _, request := range []string{"PUT" + c + "?hold=false", "PUT" + c + "?offset=now", "DELETE" + c} {
		do(reader, request, 403, "lacks the permission trim")
	}
	do(reader, "GET"+c, 200, `"hold":true`)
	do(root, "PUT"+c+"?hold=false", 200, `"hold":false`)
	do(reader, "DELETE"+c, 204, "")
	do(reader, "DELETE"+c, 404, "")

	do(other, "POST /v1/stream/shop/orders", 204, "")
	require.NoError(t, n.Close()) // a line is written after its response
	audit, err := os.ReadFile(file + ".audit")
	require.NoError(t, err)
	var got []string
	for text := range strings.Lines(string(audit)) {
		var line struct {
			Who, Log, Result string
			Request          map[string]any
		}
		require.NoError(t, json.Unmarshal([]byte(text), &line))
		if delete(line.Request, "path"); len(line.Request) > 0 {
			got = append(got, fmt.Sprintf("%s %s %v %s", line.Who, line.Log, line.Request, line.Result))
		}
	}
	require.ElementsMatch(t, []string{
		"reader shop/orders map[cursor:billing hold:true] denied",
		"root shop/orders map[cursor:billing hold:true next_lsn:1] ok",
		"reader shop/orders map[cursor:billing hold:false] denied",
		"reader shop/orders map[cursor:billing next_lsn:11] denied",
		"reader shop/orders map[cursor:billing] denied",
		"root shop/orders map[cursor:billing hold:false] ok",
		"other shop/orders map[close:true] ok",
	}, got)
}
