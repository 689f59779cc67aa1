package examples_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

// serveHTTP starts a node with the HTTP API for a test that runs curl, and returns its URL.
func serveHTTP(t *testing.T) string {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	t.Setenv("no_proxy", "127.0.0.1")
	return "http://" + n.HTTPAddr().String()
}

func TestCurl(t *testing.T) {
	t.Setenv("WPD_URL", serveHTTP(t))
	out, err := exec.CommandContext(t.Context(), "sh", "curl/follow.sh").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), `[{"hello":"world"},1,2]`+"\n")
	require.Contains(t, string(out), "event: data\ndata:[\"bye\"]\n")
}

// TestReadmeCurl runs README's curl commands. It closes the stream before the last, which follows it.
func TestReadmeCurl(t *testing.T) {
	url := serveHTTP(t)
	readme, err := os.ReadFile("../README.md")
	require.NoError(t, err)
	var commands []string
	for line := range strings.Lines(string(readme)) {
		if strings.HasPrefix(line, "curl ") {
			commands = append(commands, strings.ReplaceAll(line, "http://127.0.0.1:7073", url))
		}
	}
	require.Len(t, commands, 3)
	script := commands[0] + commands[1] + "curl -X POST -H 'Stream-Closed: true' " + url + "/v1/stream/events\n" + commands[2]
	out, err := exec.CommandContext(t.Context(), "sh", "-e", "-c", script).Output()
	require.NoError(t, err)
	require.Contains(t, string(out), "event: data\ndata:[{\"id\":1}]\n")
}

// recipe returns the first script in a section of the manual's page on HTTP, for the node at url.
func recipe(t *testing.T, heading, url string) string {
	page, err := os.ReadFile("../docs/use/http.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	_, script, _ := strings.Cut(section, "```sh\n")
	script, _, found := strings.Cut(script, "```")
	require.True(t, found)
	return strings.ReplaceAll(script, "http://127.0.0.1:7073", url)
}

// TestPrimaryWithCurl runs the recipe of the manual.
func TestPrimaryWithCurl(t *testing.T) {
	url := serveHTTP(t)
	script := recipe(t, "A primary", url) + `
		curl -fsS $v1/stream/wal
		curl -fsS -X POST "$v1/writer/wal?term=8"
		curl -sS -o /dev/null -w ' %{http_code} %header{wpd-fenced}' -H "Wpd-Writer: $writer" $v1/writer/wal`
	out, err := exec.CommandContext(t.Context(), "sh", "-e", "-c", script).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, `[{"set":"b"}] 409 true`, string(out))

	// The recipe has trimmed the log, so a successor must not take what is left for all of it.
	script = strings.ReplaceAll(script, "term=7", "term=9")
	out, err = exec.CommandContext(t.Context(), "sh", "-e", "-c", script).CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Contains(t, string(out), "error: 410")
}

// TestWorkerWithCurl runs the manual's loop with a handler that fails once.
func TestWorkerWithCurl(t *testing.T) {
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("jq is not installed")
	}
	url := serveHTTP(t)
	dir := t.TempDir()
	handler := "#!/bin/sh\n[ -e failed ] || { touch failed; exit 1; }\njq -j .data >>handled\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "handle.sh"), []byte(handler), 0o700))
	// The loop never ends by itself. Here it does once the last job is answered.
	loop := strings.Replace(recipe(t, "Subscriptions", url), "while true;", "until grep -qs last handled;", 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	worker := exec.CommandContext(ctx, "sh", "-e", "-c", `
		curl -fsS -X PUT -H 'Content-Type: application/json' -d '["a\\b $HOME", "last"]' `+url+"/v1/stream/job/1\n"+loop+`
		curl -fsS "$s?prefix=job/" | jq -j '.backlog, .stuck'
		cat handled`)
	worker.Dir = dir
	out, err := worker.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, `00"a\\b $HOME""last"`, string(out))
}
