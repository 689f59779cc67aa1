package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const (
	root = "a-root-token-for-a-test"

	logService    = "wpd.log.v1.LogService/"
	appendEntries = "wpd.log.v1.EntryService/AppendEntries"
	readEntries   = "wpd.log.v1.EntryService/ReadEntries"
)

// consoleWorld is a node with the console, and without a gRPC listener.
type consoleWorld struct {
	*node.Node
	t      testing.TB
	url    string
	client *http.Client
}

func open(t testing.TB, c node.Config) *consoleWorld {
	c.Bucket, c.HTTPListen, c.HTTPAPI.Enabled = "mem://", "127.0.0.1:0", true
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	w := &consoleWorld{n, t, "http://" + n.HTTPAddr().String(), &http.Client{
		Transport:     &http.Transport{},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	t.Cleanup(func() {
		w.client.CloseIdleConnections()
		require.NoError(t, n.Close())
	})
	return w
}

func withTokens(t *testing.T) node.AuthConfig {
	dir := t.TempDir()
	c := node.AuthConfig{RootTokenFile: filepath.Join(dir, "root.token"), AuditLog: filepath.Join(dir, "audit")}
	require.NoError(t, os.WriteFile(c.RootTokenFile, []byte(root), 0o600))
	return c
}

func (w *consoleWorld) token(name string, c wpd.TokenConfig, allow ...string) string {
	c.Allow = allow
	_, secret, err := w.Client().CreateToken(w.t.Context(), name, c)
	require.NoError(w.t, err)
	return secret
}

// send makes a request. headers are names and values in turn.
func (w *consoleWorld) send(code int, method, path string, body io.Reader, headers ...string) *http.Response {
	w.t.Helper()
	r, err := http.NewRequestWithContext(w.t.Context(), method, w.url+path, body)
	require.NoError(w.t, err)
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	r.Host = r.Header.Get("Host")
	response, err := w.client.Do(r)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = response.Body.Close() })
	if response.StatusCode != code {
		w.t.Fatalf("%s %s: status %d, want %d: %.500s", method, path, response.StatusCode, code, w.text(response))
	}
	return response
}

func (w *consoleWorld) text(r *http.Response) string {
	body, err := io.ReadAll(r.Body)
	require.NoError(w.t, err)
	return string(body)
}

func (w *consoleWorld) post(code int, token, name, body string, headers ...string) *http.Response {
	w.t.Helper()
	all := []string{"Content-Type", "application/json"}
	if token != "" {
		all = append(all, "Authorization", "Bearer "+token)
	}
	return w.send(code, "POST", "/ui/api/"+name, strings.NewReader(body), append(all, headers...)...)
}

func (w *consoleWorld) call(code int, token, name, body string) object {
	w.t.Helper()
	return w.parse(w.text(w.post(code, token, name, body)))
}

// preview returns the effect that a dialog shows for a change.
func (w *consoleWorld) preview(token, method, request string) string {
	w.t.Helper()
	effect, err := json.Marshal(w.call(200, token, "console/Preview", fmt.Sprintf(`{"method":%q,"request":%s}`, method, request))["effect"])
	require.NoError(w.t, err)
	return string(effect)
}

func (w *consoleWorld) confirm(code int, token, method, request, shown string) object {
	w.t.Helper()
	return w.call(code, token, "console/Confirm", fmt.Sprintf(`{"method":%q,"request":%s,"shown":%s}`, method, request, shown))
}

// change previews a change and confirms it.
func (w *consoleWorld) change(code int, token, method, request string) {
	w.t.Helper()
	w.confirm(code, token, method, request, w.preview(token, method, request))
}

// stream returns a function that reads the next line that is no heartbeat.
func (w *consoleWorld) stream(token, name, body string) func() object {
	w.t.Helper()
	r := bufio.NewReader(w.post(200, token, name, body).Body)
	return func() object {
		for {
			line, err := r.ReadString('\n')
			require.NoError(w.t, err)
			if o := w.parse(line); len(o) > 0 {
				return o
			}
		}
	}
}

type object map[string]any

func (w *consoleWorld) parse(text string) (o object) {
	w.t.Helper()
	require.NoError(w.t, json.Unmarshal([]byte(text), &o), text)
	return o
}

// at follows a path of member names and array indexes.
func (o object) at(path ...any) any {
	v := any(map[string]any(o))
	for _, step := range path {
		if i, ok := step.(int); ok {
			v = v.([]any)[i]
		} else {
			v = v.(map[string]any)[step.(string)]
		}
	}
	return v
}
