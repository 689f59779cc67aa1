package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
)

func TestFiles(t *testing.T) {
	w := open(t, node.Config{Auth: withTokens(t)})
	require.Equal(t, "ui/", w.send(302, "GET", "/ui", nil).Header.Get("Location"))
	page := w.send(200, "GET", "/ui/", nil, "Sec-Fetch-Site", "cross-site") // a shared link
	require.Contains(t, w.text(page), "<title>")
	require.Equal(t, "text/html; charset=utf-8", page.Header.Get("Content-Type"))
	require.Equal(t, "nosniff", page.Header.Get("X-Content-Type-Options"))
	require.Equal(t, "no-cache", page.Header.Get("Cache-Control"))
	require.True(t, page.Uncompressed, "it came gzipped")
	policy := page.Header.Get("Content-Security-Policy")
	require.Contains(t, policy, "default-src 'none'")
	require.Contains(t, policy, "frame-ancestors 'none'")
	require.NotContains(t, policy, "unsafe")
	w.send(304, "GET", "/ui/", nil, "If-None-Match", page.Header.Get("ETag"))
	plain := w.send(200, "GET", "/ui/", nil, "If-None-Match", page.Header.Get("ETag"), "Accept-Encoding", "identity")
	require.Contains(t, w.text(plain), "<title>")
	for _, path := range []string{"/ui/nothing.js", "/ui/../console.go", "/ui/%2e%2e/metrics", "/ui//"} {
		w.send(404, "GET", path, nil)
	}
	w.send(405, "DELETE", "/ui/", nil)
	w.send(401, "GET", "/uix", nil)
}

func TestOffWithoutTheHTTPAPI(t *testing.T) {
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://", HTTPListen: "127.0.0.1:0"})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	w := &consoleWorld{n, t, "http://" + n.HTTPAddr().String(), &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	require.Contains(t, w.text(w.send(404, "GET", "/ui/", nil)), "--http-api")
}

// TestOtherOrigins: without tokens, only these checks keep any web page from changing logs.
func TestOtherOrigins(t *testing.T) {
	w := open(t, node.Config{HTTPAPI: node.HTTPAPIConfig{CORSOrigins: "https://app.test"}})
	const create, body = logService + "CreateLog", `{"name":"a"}`
	for _, headers := range [][]string{
		{"Origin", "https://other.test"}, {"Origin", "null"}, {"Origin", "https://app.test"}, {"Origin", "http://127.0.0.1:1"},
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"},
		{"Host", "other.test", "Origin", "http://other.test", "Sec-Fetch-Site", "same-origin"},
	} {
		require.Empty(t, w.post(403, "", create, body, headers...).Header.Get("Access-Control-Allow-Origin"))
	}
	w.post(400, "", create, body, "Content-Type", "text/plain") // as a form would send it
	w.send(400, "GET", "/ui/api/"+create, strings.NewReader(body), "Content-Type", "application/json")
	preflight := w.send(400, "OPTIONS", "/ui/api/"+create, nil, "Origin", "https://app.test", "Access-Control-Request-Method", "POST")
	require.Empty(t, preflight.Header.Get("Access-Control-Allow-Origin"))
	require.EqualValues(t, 0, w.call(200, "", "console/SearchLogs", "{}")["total"])

	w.post(200, "", create, body, "Origin", w.url, "Sec-Fetch-Site", "same-origin")
	require.EqualValues(t, 1, w.call(200, "", "console/SearchLogs", "{}")["total"])
}

func TestGateway(t *testing.T) {
	w := open(t, node.Config{})
	require.Equal(t, "1", w.call(200, "", logService+"CreateLog", `{"name":"a"}`).at("log", "tailLsn"))
	next := w.stream("", readEntries, `{"log":"a","follow":true}`)
	require.Equal(t, "1", next().at("result", "nextLsn"))
	require.Equal(t, "3", w.call(200, "", appendEntries, `{"log":"a","entries":[{"data":"eA=="},{"data":"eQ=="}]}`)["toLsn"])
	require.Equal(t, "eQ==", next().at("result", "entries", 1, "data"))

	once := w.stream("", readEntries, `{"log":"a"}`)
	once()
	require.Len(t, once().at("result", "entries"), 2)
	require.Equal(t, object{"end": true}, once())

	w.change(200, "", logService+"TrimLog", `{"logId":1,"beforeLsn":"2"}`)
	require.Equal(t, "2", w.call(410, "", readEntries, `{"log":"a","from":"READ_FROM_LSN","value":1}`).at("error", "first"))
	for _, c := range []struct {
		code             int
		name, body, says string
	}{
		{409, logService + "CreateLog", `{"name":"a"}`, "exists"},
		{404, logService + "GetLog", `{"name":"b"}`, "not found"},
		{400, logService + "GetLog", `{"nmae":"a"}`, "nmae"},
		{400, logService + "GetLog", `{`, "the request"},
		{400, "console/SearchLogs", `{"qurey":"a"}`, "qurey"},
		{400, "console/SearchLogs", `{"limit":201}`, "200"},
		{422, "console/SearchLogs", `{"query":"` + strings.Repeat("x", 5000) + `"}`, "bytes of a request"},
		{422, appendEntries, `{"log":"a","entries":[{"data":"` + strings.Repeat("x", 3<<19) + `"}]}`, "bytes of a request"},
		{404, "wpd.admin.v1.AdminService/ReadObject", `{"key":"cluster.json"}`, "ReadObject"},
		{404, "wpd.admin.v1.TokenService/ListTokens", `{}`, "ListTokens"},
	} {
		require.Contains(t, w.call(c.code, "", c.name, c.body).at("error", "message"), c.says, c.name)
	}
	endless := io.MultiReader(strings.NewReader(strings.Repeat(" ", 2<<20+1))) // of unknown length
	w.send(422, "POST", "/ui/api/"+appendEntries, endless, "Content-Type", "application/json")

	require.NoError(t, w.Close())
	require.Equal(t, "ERROR_REASON_CLOSING", next().at("error", "reason"))
}

func TestLimitOfRequests(t *testing.T) {
	w := open(t, node.Config{HTTPAPI: node.HTTPAPIConfig{Requests: 1}})
	_, err := w.Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	tail := w.post(200, "", readEntries, `{"log":"a","follow":true}`)
	require.Contains(t, w.text(w.post(503, "", "console/WhoAmI", "{}")), "http_requests")
	require.NoError(t, tail.Body.Close())
	require.Eventually(t, func() bool {
		r, err := w.client.Get(w.url + "/ui/")
		return err == nil && r.Body.Close() == nil && r.StatusCode == 200
	}, time.Minute, time.Millisecond, "a page that leaves ends its stream")
}

func TestTokens(t *testing.T) {
	config := withTokens(t)
	w := open(t, node.Config{Auth: config})
	for _, name := range []string{"shop/orders", "secret"} {
		w.call(200, root, logService+"CreateLog", `{"name":"`+name+`"}`)
	}
	reader := w.token("reader", wpd.TokenConfig{}, "read:shop/*")
	for _, name := range []string{"console/WhoAmI", "console/Overview", "console/Usage", "console/SearchLogs", "console/GetStorage", "console/GetLog", "console/Preview", "console/Confirm", logService + "ListLogs", readEntries} {
		w.call(401, "", name, "{}")
		w.call(401, "wpd_wrong", name, "{}")
	}
	me := w.call(200, reader, "console/WhoAmI", `{"log":"shop/orders"}`)
	require.Subset(t, me, object{"kind": "token", "name": "reader", "grants": []any{"read:shop/*"}, "can": []any{"read"}, "admin": false, "metrics": false, "create": false})
	require.Empty(t, w.call(200, reader, "console/WhoAmI", `{"log":"secret"}`)["can"])
	require.Subset(t, w.call(200, root, "console/WhoAmI", "{}"), object{"kind": "root", "admin": true, "metrics": true, "create": true})
	monitor := w.token("group-monitor", wpd.TokenConfig{}, "describe:*", "group:own")
	require.Equal(t, true, w.call(200, monitor, "console/WhoAmI", `{"log":"own"}`)["group"])
	require.Equal(t, false, w.call(200, monitor, "console/WhoAmI", `{"log":"other"}`)["group"])

	found := w.call(200, reader, "console/SearchLogs", "{}")
	require.EqualValues(t, 1, found["total"])
	require.Equal(t, "shop/orders", found.at("logs", 0, "log", "name"))
	require.EqualValues(t, 0, w.call(200, reader, "console/SearchLogs", `{"query":"secret"}`)["total"])
	w.call(200, reader, "console/GetStorage", `{"log":"shop/orders"}`)
	denied := map[string]string{
		"console/Overview": `{}`, "console/Usage": `{}`, "console/GetStorage": `{"log":"secret"}`, readEntries: `{"log":"secret"}`,
		appendEntries: `{"log":"shop/orders","entries":[{}]}`, "wpd.admin.v1.GCService/StartGC": `{}`, "console/GetLog": `{"name":"secret"}`,
		"console/Preview": `{"method":"` + logService + `DeleteLog","request":{"logId":2}}`,
		"console/Confirm": `{"method":"` + logService + `DeleteLog","request":{"logId":1}}`,
	}
	for name, body := range denied {
		require.Equal(t, "ERROR_REASON_NOT_ALLOWED", w.call(403, reader, name, body).at("error", "reason"), name)
	}
	metrics := w.token("metrics", wpd.TokenConfig{}, "metrics")
	w.call(200, metrics, "console/Overview", "{}")
	w.call(403, metrics, "console/Usage", "{}")

	creator := w.token("creator", wpd.TokenConfig{LogsMax: 1}, "create:*")
	w.call(200, creator, logService+"CreateLog", `{"name":"one"}`)
	w.call(422, creator, logService+"CreateLog", `{"name":"two"}`)

	next := w.stream(reader, readEntries, `{"log":"shop/orders","follow":true}`)
	next()
	require.NoError(t, w.Client().RevokeToken(t.Context(), "reader"))
	require.Contains(t, next().at("error", "message"), "revoked")

	audit, err := os.ReadFile(config.AuditLog)
	require.NoError(t, err)
	var lines []string
	for line := range strings.Lines(string(audit)) {
		o := w.parse(line)
		require.Contains(t, o["peer"], "127.0.0.1:")
		lines = append(lines, fmt.Sprint(o["who"], " ", o["action"], " ", o["result"]))
	}
	require.Subset(t, lines, []string{
		"creator " + logService + "CreateLog ok", "reader console/Confirm denied", "reader console/Overview denied",
	})
}

func TestOverTLS(t *testing.T) {
	dir := t.TempDir()
	ca, err := certs.NewAuthority(time.Hour)
	require.NoError(t, err)
	require.NoError(t, ca.Write(dir, "ca"))
	pair, err := ca.Node("n1", []string{"127.0.0.1"}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, pair.Write(dir, "n1"))
	files := node.TLSConfig{CertFile: filepath.Join(dir, "n1.crt"), KeyFile: filepath.Join(dir, "n1.key"), CAFile: filepath.Join(dir, "ca.crt")}
	w := open(t, node.Config{Auth: withTokens(t), TLS: files})
	authority, err := os.ReadFile(files.CAFile)
	require.NoError(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	require.True(t, config.RootCAs.AppendCertsFromPEM(authority))
	w.url, w.client.Transport = "https://"+w.HTTPAddr().String(), &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}

	require.NotNil(t, w.send(200, "GET", "/ui/", nil).TLS)
	w.call(401, "", "console/WhoAmI", "{}")
	require.Equal(t, true, w.call(200, root, "console/WhoAmI", "{}")["tls"])
	w.post(200, root, logService+"CreateLog", `{"name":"a"}`, "Origin", w.url)
	next := w.stream(root, readEntries, `{"log":"a","follow":true}`)
	next()
	w.call(200, root, appendEntries, `{"log":"a","entries":[{"data":"eA=="}]}`)
	require.Equal(t, "eA==", next().at("result", "entries", 0, "data"))

	// A browser presents a client certificate on any page's behalf.
	certificate, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	require.NoError(t, err)
	config = config.Clone()
	config.Certificates = []tls.Certificate{certificate}
	w.client.Transport = &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	require.Equal(t, "node", w.call(200, "", "console/WhoAmI", "{}")["kind"])
	w.post(403, "", logService+"CreateLog", `{"name":"b"}`, "Origin", "https://other.test")
	w.call(404, "", logService+"GetLog", `{"name":"b"}`)
}

func TestSearch(t *testing.T) {
	w := open(t, node.Config{})
	for i := range 12 {
		w.call(200, "", logService+"CreateLog", fmt.Sprintf(`{"name":"Shop/%02d"}`, i))
	}
	w.call(200, "", appendEntries, `{"log":"Shop/11","entries":[{}]}`)
	w.createCursor("Shop/11", "c", 1, false) // makes an internal log
	search := func(request string, total int, names ...string) {
		t.Helper()
		var got []string
		o := w.call(200, "", "console/SearchLogs", request)
		for i := range o["logs"].([]any) {
			require.Nil(t, o.at("logs", i, "error"))
			got = append(got, o.at("logs", i, "log", "name").(string))
		}
		require.EqualValues(t, total, o["total"], request)
		require.Equal(t, names, got, request)
	}
	search(`{"limit":2}`, 12, "Shop/00", "Shop/01")
	search(`{"offset":11}`, 12, "Shop/11")
	search(`{"offset":12}`, 12)
	search(`{"query":"hOP/1"}`, 2, "Shop/10", "Shop/11")
	search(`{"query":"cursors"}`, 0)
	search(`{"writer":"nobody"}`, 0)
	search(fmt.Sprintf(`{"writer":%q}`, w.call(200, "", "console/WhoAmI", "{}")["node"]), 1, "Shop/11")
}

// BenchmarkSearch gets a page of 50 out of 10,000 logs.
func BenchmarkSearch(b *testing.B) {
	w := open(b, node.Config{})
	for i := range 10_000 {
		_, err := w.Client().Create(b.Context(), fmt.Sprint("tenant/", i), wpd.LogConfig{})
		require.NoError(b, err)
	}
	for b.Loop() {
		require.Len(b, w.call(200, "", "console/SearchLogs", `{"query":"NANT","offset":9000}`)["logs"], 50)
	}
}

func TestStorageMap(t *testing.T) {
	c := node.Config{DataDir: t.TempDir(), JournalCopies: 1}
	c.Log.UploadInterval = time.Minute
	w := open(t, c)
	add := func(log string, n int) {
		for range n {
			w.call(200, "", appendEntries, `{"log":"`+log+`","entries":[{"data":"eA=="}]}`)
		}
	}
	want := func(log, want string) {
		t.Helper()
		var m struct {
			Ranges []struct{ Kind, FromLsn, ToLsn string }
		}
		require.NoError(t, json.NewDecoder(w.post(200, "", "console/GetStorage", `{"log":"`+log+`"}`).Body).Decode(&m))
		require.Equal(t, want, fmt.Sprint(m.Ranges))
	}
	w.call(200, "", logService+"CreateLog", `{"name":"a"}`)
	want("a", "[]")
	add("a", 5)
	want("a", "[{fragments 1 6}]")
	w.change(200, "", logService+"TrimLog", `{"logId":1,"beforeLsn":3}`)
	_, err := w.Client().RunGC(t.Context())
	require.NoError(t, err)
	add("a", 2)
	want("a", "[{trimmed 1 3} {compacted 3 6} {fragments 6 8}]")

	w.call(200, "", "wpd.log.v1.ForkService/ForkLog", `{"name":"fork","logId":1}`)
	add("fork", 1)
	want("fork", "[{trimmed 1 3} {shared 3 8} {fragments 8 9}]")

	w.call(200, "", logService+"CreateLog", `{"name":"j","config":{"durability":"DURABILITY_JOURNAL"}}`)
	add("j", 2)
	want("j", "[{journal 1 3}]")

	usage := w.call(200, "", "console/Usage", "{}")
	require.Positive(t, usage["bytes"])
	require.Positive(t, usage["requestDollarsPerMonth"])
	require.Equal(t, true, usage["assumed"])
}
