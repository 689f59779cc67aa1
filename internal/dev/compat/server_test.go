package compat_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/tools/postgres"
	"github.com/wpd-io/wpd/node"
)

// TestServer runs the current server on the released data. It checks the JSON output of
// the commands, the HTTP routes and the types of the metrics. Outside the gate, it leaves out a
// release whose server promises nothing beyond the later ones.
func TestServer(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, r compat.Release) {
		if isCoveredLater(t, r, func(line string) bool { return !isOfObjects(line) }) {
			testenv.Slow(t)
		}
		s, data := checkOutput(t, r, current(t))
		for _, route := range []string{
			"GET /", "GET /healthz", "GET /readyz", "GET /loglevel", "PUT /loglevel warn",
			"GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/pprof/cmdline", "GET /debug/pprof/symbol",
			"POST /debug/pprof/symbol 0x1", "GET /debug/pprof/profile?seconds=1", "GET /debug/pprof/trace?seconds=0.01",
		} {
			s.request(t, http.StatusOK, route)
		}
		if data.Level >= 3 {
			checkKept(t, r, "http.txt", observeHTTP(t, s, r))
		}
		if data.Level >= 4 {
			checkKafkaAPIs(t, r, s)
			checkKafkaSettings(t, r, s)
		}
		_, metrics := s.request(t, http.StatusOK, "GET /metrics")
		types := regexp.MustCompile(`(?m)\b(wpd_\w+|go_goroutines) (counter|gauge|histogram|summary)$`).FindAllString(metrics, -1)
		// Nothing promises that a create finds an object here, which this metric needs to appear.
		types = slices.DeleteFunc(types, func(m string) bool { return m == "wpd_blobstore_conflicts_total counter" })
		checkKept(t, r, "metric_types.txt", types)
	})
}

// TestInspect checks the output of wpd inspect, which depends on the formats in a release's data and needs no server.
func TestInspect(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, r compat.Release) {
		if isCoveredLater(t, r, isOfObjects) {
			testenv.Slow(t)
		}
		o := &output{t: t, client: current(t)}
		o.ofObjects(r.Data(t))
		lines := slices.DeleteFunc(released(t, r, "output.txt", nil), func(line string) bool { return !isOfObjects(line) })
		require.NotEmpty(t, lines)
		checkLines(t, r, "output.txt", lines, o.fields)
	})
}

// isCoveredLater reports whether later releases have every selected line of the lists that TestServer checks for r.
func isCoveredLater(t *testing.T, r compat.Release, selected func(line string) bool) bool {
	t.Helper()
	releases := compat.Releases()
	later := releases[slices.Index(releases, r)+1:]
	if len(later) == 0 {
		return false
	}
	missing := serverLines(t, r, selected)
	for _, other := range later {
		for line := range serverLines(t, other, selected) {
			delete(missing, line)
		}
	}
	return len(missing) == 0
}

// serverLines returns the selected lines of the lists that TestServer checks. It leaves out what depends on a release's
// data: the ids of keys, and the defaults of topics. It also leaves out wpd pg, whose output TestStoredPostgres checks.
func serverLines(t *testing.T, r compat.Release, selected func(line string) bool) map[string]bool {
	t.Helper()
	ofData := regexp.MustCompile(`\.keys\.[0-9a-f]{32}|=.*`)
	lines := map[string]bool{}
	for _, name := range []string{"output.txt", "http.txt", "metric_types.txt", "kafka_apis.txt", "kafka_settings.txt", "kafka_values.txt"} {
		b, err := os.ReadFile(filepath.Join("testdata", r.Name(), name))
		if errors.Is(err, fs.ErrNotExist) { // the release lacks that API
			continue
		}
		require.NoError(t, err)
		for line := range strings.Lines(string(b)) {
			if name != "http.txt" { // its routes have queries
				line = ofData.ReplaceAllString(line, "")
			}
			if selected(line) && !isOfPostgres(line) {
				lines[name+": "+line] = true
			}
		}
	}
	return lines
}

// TestReleasedClient runs the released command lines against the current server.
func TestReleasedClient(t *testing.T) {
	testenv.FullOnly(t, "builds the released commits from git history")
	eachRelease(t, func(t *testing.T, r compat.Release) {
		s, data := checkOutput(t, r, r.Binary(t))
		save := []string{"cluster", "snapshot", "save", filepath.Join(t.TempDir(), "snapshot")}
		if data.Level < 4 {
			run(t, r.Binary(t), []string{"WPD_ADDR=" + s.grpc}, save...)
		}
		if data.Level < 3 || data.Level == fsm.FeatureLevel {
			return
		}
		// The upgraded metadata must look newer to the release, and not damaged.
		refuses := func(args ...string) {
			said, err := command(r.Binary(t), []string{"WPD_ADDR=" + s.grpc}, args...).CombinedOutput()
			require.Error(t, err, "%s", said)
			require.Regexp(t, fmt.Sprintf(`version.* %d\b`, fsm.FeatureLevel), string(said))
			require.NotContains(t, string(said), "data loss")
		}
		if data.Level >= 4 { // these releases save the snapshot, and then fail to check it
			refuses(save...)
			require.FileExists(t, save[3])
		}
		refuses("backup", "--to", "file://"+filepath.ToSlash(t.TempDir()))
		s.stop()
		refuses("log", "list", "--bucket", data.Bucket)
		refuses("cluster", "recover", "--bucket", data.Bucket, "--data-dir", t.TempDir(), "--yes")
	})
}

// TestReleasedClientOnEncryptedLog checks that the released command lines need to know nothing of keys.
func TestReleasedClientOnEncryptedLog(t *testing.T) {
	testenv.FullOnly(t, "builds the released commits from git history")
	eachRelease(t, func(t *testing.T, r compat.Release) {
		const marker = "the text of a secret entry"
		dir, client := t.TempDir(), r.Binary(t)
		master, input := filepath.Join(dir, "master.key"), filepath.Join(t.TempDir(), "input")
		require.NoError(t, os.WriteFile(input, []byte(marker+"\n"), 0o644))
		run(t, current(t), nil, "key", "generate", master)
		s := serve(t, compat.Data{Bucket: "file://" + filepath.ToSlash(filepath.Join(dir, "bucket")), DataDir: filepath.Join(dir, "node")},
			"--key-store", "file://"+filepath.ToSlash(filepath.Join(dir, "keys")), "--master-key-file", master, "--encrypt-new-logs")
		env := []string{"WPD_ADDR=" + s.grpc}

		run(t, client, env, "log", "create", "orders")
		run(t, client, env, "log", "set", "orders", "--entry-bytes-max=2MiB") // sends a configuration without the new field
		for range 2 {                                                         // the second run resumes behind the first
			run(t, client, env, "append", "orders", input, "--producer=p", "--resume")
		}
		require.Equal(t, marker+"\n", run(t, client, env, "read", "orders"))
		require.Contains(t, s.wpd(t, "log", "show", "orders", "-o", "json"), `"encrypted":true`)

		s.stop()
		require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			b, err := os.ReadFile(path)
			require.False(t, bytes.Contains(b, []byte(marker)), "%s has plain text", path)
			return err
		}))
	})
}

// observeHTTP calls each route of the HTTP API. It returns the headers of each response,
// and the fields of the JSON that wpd makes.
func observeHTTP(t *testing.T, s server, r compat.Release) (lines []string) {
	t.Helper()
	level := r.Level(t)
	const second = "0000000000000000_0000000000000001"
	usersBytes := regexp.MustCompile(`/v1/stream/|GET /v1/(snapshot|value)/`)
	observe := func(status int, route string, headers ...string) http.Header {
		header, body := s.request(t, status, route, headers...)
		name := strings.Join(strings.Fields(route)[:2], " ") + ": "
		for key := range header {
			if !slices.Contains([]string{"Date", "Content-Length"}, key) { // net/http decides on these
				lines = append(lines, name+key)
			}
		}
		if !usersBytes.MatchString(route) {
			lines = appendJSON(t, lines, name, body)
		}
		return header
	}
	observe(http.StatusCreated, "PUT /v1/stream/web", jsonType, "Stream-TTL: 3600")
	observe(http.StatusOK, `POST /v1/stream/web [{"n":1},{"n":2}]`, postHeaders(0)...)
	observe(http.StatusOK, "HEAD /v1/stream/web")
	observe(http.StatusOK, "GET /v1/stream/web?offset=-1&live=long-poll")
	observe(http.StatusOK, "GET /v1/stream/web?where=json.n>1")
	observe(http.StatusCreated, "PUT /v1/stream/web-fork", jsonType, "Stream-Forked-From: /v1/stream/web", "Stream-Fork-Offset: "+second)
	observe(http.StatusOK, "POST /v1/cursor/c/web")
	var opened struct{ Epoch uint64 }
	_, body := s.request(t, http.StatusOK, "GET /v1/cursor/c/web")
	require.NoError(t, json.Unmarshal([]byte(body), &opened))
	s.request(t, http.StatusOK, fmt.Sprintf("PUT /v1/cursor/c/web?offset=%s&epoch=%d", second, opened.Epoch))
	observe(http.StatusOK, "PUT /v1/cursor/c/web?offset=-1&hold=false")
	observe(http.StatusOK, "GET /v1/cursor/c/web")
	observe(http.StatusOK, "GET /v1/cursors/web")
	observe(http.StatusNoContent, "DELETE /v1/cursor/c/web")
	if level >= 4 {
		observe(http.StatusOK, `POST /v1/entries/web {"headers":{"region":"eu"},"data":{"n":3}}`)
		observe(http.StatusOK, "GET /v1/entries/web?from=1&to=4&limit=3")
		observe(http.StatusOK, "GET /v1/logs?prefix=web&limit=1")
	}
	if level >= 5 {
		observe(http.StatusOK, "GET /v1/entries/table?from=1")
	}
	if level >= 7 {
		observe(http.StatusOK, "GET /v1/snapshots/pinned")
		observe(http.StatusOK, "GET /v1/snapshot/pinned")
		observe(http.StatusOK, "GET /v1/value/orders?lsn=1")
		observe(http.StatusOK, "POST /v1/value/empty text")
		observe(http.StatusOK, "PUT /v1/snapshot/pinned?through=5&metadata=m state")
		header, _ := s.request(t, http.StatusOK, "GET /v1/snapshot/pinned")
		s.request(t, http.StatusNoContent, "DELETE /v1/snapshot/pinned?id="+header.Get("Snapshot-Id"))
		observe(http.StatusCreated, "PUT /v1/stream/web-primary", jsonType)
		writer := "Wpd-Writer: " + observe(http.StatusNoContent, "POST /v1/writer/web-primary?term=7").Get("Wpd-Writer")
		observe(http.StatusNoContent, `POST /v1/stream/web-primary {"n":1}`, jsonType, writer)
		observe(http.StatusNoContent, "GET /v1/writer/web-primary", writer)
		observe(http.StatusNoContent, "POST /v1/trim/web-primary?offset="+second, writer)
	}
	if readsPrefixes(r) {
		observe(http.StatusOK, "GET /v1/entries?prefix=web")
	}
	observe(http.StatusNoContent, "POST /v1/stream/web", "Stream-Closed: true")
	observe(http.StatusOK, "GET /v1/stream/web?offset=-1&live=sse")
	observe(http.StatusNoContent, "OPTIONS /v1/stream/web")
	observe(http.StatusNoContent, "DELETE /v1/stream/web")
	s.request(t, http.StatusOK, "GET /ui/")
	return lines
}

// TestDocumentedMetrics covers the metrics that TestMetrics does not reach, such as those of wpd mirror and of OIDC.
// The reference is generated from the source, and came with feature level 6.
func TestDocumentedMetrics(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(moduleRoot, "docs/reference/metrics.md"))
	require.NoError(t, err)
	var metrics []string
	for _, row := range regexp.MustCompile(`(?m)^\| (wpd_\w+) \| (\w+) \| ([\w, ]*) \|`).FindAllStringSubmatch(strings.ReplaceAll(string(page), "`", ""), -1) {
		metrics = append(metrics, fmt.Sprintf("%s{%s} %s", row[1], strings.ReplaceAll(row[3], " ", ""), row[2]))
	}
	eachRelease(t, func(t *testing.T, r compat.Release) {
		if r.Level(t) >= 6 {
			checkKept(t, r, "documented_metrics.txt", metrics)
		}
	})
}

// TestMetrics checks the name and the labels of each metric of a cluster node and of wpd pg. It asks
// the collectors, because a scrape omits a metric with labels until its first use.
func TestMetrics(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	registry, certs := prometheus.NewRegistry(), certificates(t)
	n, err := node.Open(t.Context(), node.Config{
		Bucket: "mem://", DataDir: t.TempDir(), MinFree: -1, NoSync: true, Listen: anyPort, Registerer: registry,
		HTTPListen: anyPort, HTTPAPI: node.HTTPAPIConfig{Enabled: true}, CacheDir: t.TempDir(), LogMetrics: 1,
		Kafka: node.KafkaConfig{Listen: anyPort}, Encryption: node.EncryptionConfig{KeyStore: "file://" + filepath.ToSlash(t.TempDir()), MasterKey: make([]byte, 32)},
		TLS: node.TLSConfig{CAFile: filepath.Join(certs, "ca.crt"), CertFile: filepath.Join(certs, "n1.crt"), KeyFile: filepath.Join(certs, "n1.key")},
		Cluster: node.Cluster{
			Bootstrap: true, RaftListen: anyPort, GossipListen: anyPort, LeaseTTL: time.Minute, GossipKeyFile: filepath.Join(certs, "gossip.key"),
		},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	postgres.NewMetrics(registry, "db")

	descriptions := make(chan *prometheus.Desc)
	go func() {
		defer close(descriptions)
		registry.Describe(descriptions)
	}()
	// Desc has no accessors, only String.
	parts := regexp.MustCompile(`fqName: "(\w+)".*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)
	labelName := regexp.MustCompile(`(\w+)(?:="[^"]*")?`)
	var metrics []string
	for d := range descriptions {
		m := parts.FindStringSubmatch(d.String())
		if !assert.NotNil(t, m, "cannot parse %s", d) {
			continue
		}
		var labels []string
		for _, label := range labelName.FindAllStringSubmatch(m[2]+","+m[3], -1) {
			labels = append(labels, label[1])
		}
		slices.Sort(labels)
		metrics = append(metrics, m[1]+"{"+strings.Join(labels, ",")+"}")
	}
	eachRelease(t, func(t *testing.T, r compat.Release) { checkKept(t, r, "metrics.txt", metrics) })
}
