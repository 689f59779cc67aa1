package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestStreamsInCommands(t *testing.T) {
	t.Parallel()
	w := clitest.OnRealTime(t).Serve(node.Config{Bucket: "mem://", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true}})
	send := func(method, header, value string) {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+w.Node.HTTPAddr().String()+"/v1/stream/chat", nil)
		require.NoError(t, err)
		r.Header.Set(header, value)
		r.Close = true
		response, err := http.DefaultTransport.RoundTrip(r)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Less(t, response.StatusCode, 300)
	}

	require.Contains(t, w.OK("log", "create", "a", "--content-type", "text/plain", "-o", "json"), `"content_type":"text/plain"`)
	require.Contains(t, w.OK("log", "set", "a", "--zone", "z", "-o", "json"), `"content_type":"text/plain"`)
	require.Contains(t, w.OK("log", "fork", "a", "b", "--content-type", "text/csv", "-o", "json"), `"content_type":"text/csv"`)
	require.Contains(t, w.Fails(exit.Usage, "log", "set", "a", "--content-type", "json"), "such as application/json")
	require.Contains(t, w.Fails(exit.Usage, "log", "set", "a", "--content-type", ""), "cannot be removed")

	send("PUT", "Stream-TTL", "7200")
	w.OK("log", "set", "chat", "--content-type", "application/json")
	w.OK("append", "chat", clitest.InputFile(t, "1\n2\n"))
	require.Regexp(t, `(?s)last append +20.*content type +application/json\nclosed +no\nexpires +after 2h without use\n`, w.OK("log", "show", "chat"))

	follower, consumer := w.Go("tail", "chat", "-n", "1"), w.Go("tail", "chat", "-n", "2", "--cursor", "c")
	require.Equal(t, "2", strings.TrimSpace(follower.Line()))
	require.Equal(t, "1", strings.TrimSpace(consumer.Line()))
	send("POST", "Stream-Closed", "true")
	for _, p := range []*clitest.Process{follower, consumer} {
		code, _ := p.End()
		require.Zero(t, code)
		require.Contains(t, p.Said(), "the log is closed")
	}
	require.Empty(t, w.OK("tail", "chat", "-n", "2", "--cursor", "c"), "the cursor is at the end")
	require.Contains(t, w.OK("log", "show", "chat", "-o", "json"), `"closed":true,"ttl_seconds":7200`)
}

func TestExecWarnsOfNewlines(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, `{"data":"one"}`+"\n"+`{"data":"two\nlines"}`+"\n"+`{"data":"end\n"}`), "--format", "json", "--create")
		code, stdout, stderr := w.Run("read", "a", "--cursor", "lines", "--exec", "wc -l")
		require.Zero(t, code)
		require.Equal(t, "5", strings.TrimSpace(stdout))
		require.Contains(t, stderr, "the command gets the entry at LSN 2 and 1 more as several lines")
		_, stdout, stderr = w.Run("read", "a", "--cursor", "json", "--exec", "wc -l", "--format", "json")
		require.Equal(t, "3", strings.TrimSpace(stdout))
		require.NotContains(t, stderr, "warning")
	})
}
