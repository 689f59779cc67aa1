package compat_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/compat"
	"github.com/wpd-io/wpd/internal/testlevel"
	"github.com/wpd-io/wpd/node"
)

// TestServer runs the current server on the released data. It checks the JSON output of
// the commands, the HTTP routes and the types of the metrics.
func TestServer(t *testing.T) {
	data := compat.ReleasedData(t)
	grpcAddr, httpAddr := serve(t, data)
	checkKept(t, "output.txt", observeOutput(t, current(t), grpcAddr, data))

	for _, route := range []string{
		"GET /", "GET /healthz", "GET /readyz", "GET /loglevel", "PUT /loglevel warn",
		"GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/pprof/cmdline", "GET /debug/pprof/symbol",
		"POST /debug/pprof/symbol 0x1", "GET /debug/pprof/profile?seconds=1", "GET /debug/pprof/trace?seconds=0.01",
	} {
		request(t, httpAddr, route)
	}
	metrics := request(t, httpAddr, "GET /metrics")
	checkKept(t, "metric_types.txt", regexp.MustCompile(`(?m)\b(wpd_\w+|go_goroutines) (counter|gauge|histogram|summary)$`).FindAllString(metrics, -1))
}

// TestReleasedClient runs the released command line against the current server.
func TestReleasedClient(t *testing.T) {
	testlevel.FullOnly(t, "builds the released commit from git history")
	data := compat.ReleasedData(t)
	client := compat.ReleasedBinary(t)
	addr, _ := serve(t, data)
	checkKept(t, "output.txt", observeOutput(t, client, addr, data))
}

// serve starts the current server, and stops it when the test ends.
func serve(t *testing.T, data compat.Data) (grpcAddr, httpAddr string) {
	t.Helper()
	// The scrub is off because its progress would make the output depend on timing.
	cmd := command(current(t), nil, "serve", "--bucket", data.Bucket, "--data-dir", data.DataDir, "--min-free=1", "--scrub-rate=0",
		"--listen=127.0.0.1:0", "--http-listen=127.0.0.1:0", "--log-format=json", "--end-with-stdin")
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	lines := bufio.NewScanner(stderr)
	var log strings.Builder
	var reader sync.WaitGroup
	t.Cleanup(func() {
		assert.NoError(t, stdin.Close())
		reader.Wait()
		assert.NoError(t, cmd.Wait(), "wpd serve:\n%s", &log)
	})
	for lines.Scan() {
		fmt.Fprintln(&log, lines.Text())
		var ready struct{ Msg, GRPC, HTTP string }
		if json.Unmarshal(lines.Bytes(), &ready) == nil && ready.Msg == "ready" {
			reader.Go(func() {
				for lines.Scan() {
					fmt.Fprintln(&log, lines.Text())
				}
			})
			return ready.GRPC, ready.HTTP
		}
	}
	t.Fatal("wpd serve ended before it was ready")
	return "", ""
}

// request sends "METHOD PATH [BODY]", expects status 200 and returns the response's body.
func request(t *testing.T, addr, route string) string {
	t.Helper()
	parts := append(strings.Fields(route), "")
	req, err := http.NewRequestWithContext(t.Context(), parts[0], "http://"+addr+parts[1], strings.NewReader(parts[2]))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	assert.Equal(t, http.StatusOK, resp.StatusCode, "%s: %s", route, body)
	return string(body)
}

// observeOutput runs commands with JSON output, and returns the path and type of each field.
func observeOutput(t *testing.T, client, addr string, data compat.Data) (fields []string) {
	t.Helper()
	dir := t.TempDir()
	input := filepath.Join(dir, "input")
	require.NoError(t, os.WriteFile(input, []byte(`{"headers":[{"key":"k","value":"v"}],"data":"text"}`+"\n"), 0o644))
	observe := func(name string, args ...string) {
		args = slices.Concat(strings.Fields(name), args, []string{"-o", "json"})
		out := run(t, client, []string{"WPD_ADDR=" + addr}, args...)
		require.NotEmpty(t, out, name)
		for line := range strings.Lines(out) {
			var v any
			require.NoError(t, json.Unmarshal([]byte(line), &v), "%s printed %q", name, line)
			fields = appendFields(fields, name+": ", v)
		}
	}
	observe("version")
	observe("config show", "--window=4")
	observe("health", "--wait=1m")
	observe("log create", "new", "--zone=a")
	observe("log set", "new", "--entry-bytes-max=2MiB")
	observe("append", "new", input, "--format=json", "--producer=p")
	observe("log list")
	observe("log show", "new")
	observe("log producers", "orders")
	observe("read", "orders", "--format=json")
	observe("log trim", "new", "--before=2", "--yes")
	observe("log delete", "new", "--yes")
	observe("status")
	observe("stat", "--count=1", "--interval=100ms")
	observe("verify", "--addr", addr)
	observe("cluster status")
	observe("cluster nodes")
	observe("cluster upgrade")
	observe("cluster snapshot save", filepath.Join(dir, "snapshot"))

	// These commands work without a server, on a copy that nothing has changed.
	data = compat.ReleasedData(t)
	observe("inspect", "--bucket", data.Bucket, "cluster.json")
	for _, key := range []string{"0000000000000000", "0000000000000001", "0000000000000040"} {
		observe("inspect", "--bucket", data.Bucket, "chains/0000000000000001/"+key, "--entries")
	}
	files := objectFiles(t, data)
	observe("inspect", files[len(files)-1]) // an index
	observe("cluster recover", "--bucket", data.Bucket, "--data-dir", filepath.Join(dir, "recovered"), "--yes")
	return slices.Compact(slices.Sorted(slices.Values(fields)))
}

// appendFields appends a line such as ".headers[].key string" for each value within v.
func appendFields(fields []string, path string, v any) []string {
	switch v := v.(type) {
	case map[string]any:
		for key, child := range v {
			fields = appendFields(fields, path+"."+key, child)
		}
	case []any:
		fields = append(fields, path+" array")
		for _, child := range v {
			fields = appendFields(fields, path+"[]", child)
		}
	case string:
		fields = append(fields, path+" string")
	case float64:
		fields = append(fields, path+" number")
	case bool:
		fields = append(fields, path+" bool")
	}
	return fields
}

// TestMetrics checks the name and the labels of each metric of a cluster node. It asks
// the collectors, because a scrape omits a metric with labels until its first use.
func TestMetrics(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	registry := prometheus.NewRegistry()
	n, err := node.Open(t.Context(), node.Config{
		Bucket: "mem://", DataDir: t.TempDir(), MinFree: -1, NoSync: true, Listen: anyPort, Registerer: registry,
		Cluster: node.Cluster{Bootstrap: true, RaftListen: anyPort, GossipListen: anyPort, LeaseTTL: time.Minute},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()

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
	checkKept(t, "metrics.txt", metrics)
}
