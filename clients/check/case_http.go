//go:build unix

package main

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// This file has the cases in which a browser uses what a library has made.

// page is a whole response.
type page struct {
	status      int
	contentType string
	body        string
}

func (t *trial) baseURL() string { return "http://" + t.cluster.Nodes[0].HTTP }

// fetch makes a request without a token.
func (t *trial) fetch(method, address string) page {
	request, err := http.NewRequestWithContext(t.ctx, method, address, nil)
	require.NoError(t, err)
	response, err := (&http.Client{Timeout: patience}).Do(request)
	require.NoError(t, err)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return page{status: response.StatusCode, contentType: response.Header.Get("Content-Type"), body: string(body)}
}

func (t *trial) wantStatus(status int, method, address string) page {
	p := t.fetch(method, address)
	require.Equal(t, status, p.status, p.body)
	return p
}

// wantLines requires that an address gives exactly these entries, as JSON Lines or as events.
func (t *trial) wantLines(address string, want ...string) {
	t.wantData(want, t.dataIn(t.wantStatus(http.StatusOK, http.MethodGet, address)))
}

func (t *trial) dataIn(p page) (data []string) {
	for line := range strings.Lines(p.body) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "data:"))
		if !strings.HasPrefix(line, "{") {
			continue
		}
		var e struct{ Data *string }
		require.NoError(t, json.Unmarshal([]byte(line), &e))
		if e.Data != nil {
			data = append(data, *e.Data)
		}
	}
	return data
}

func (t *trial) link(client object, options fields) string {
	args := fields{"baseUrl": t.baseURL() + "/"}
	maps.Copy(args, options)
	return t.call(client, "link", args).URL
}

func serveJSON(t *trial) {
	name := t.prefix + "orders"
	log := t.open(t.connect(nil), "createLog", fields{"name": name, "config": fields{"contentType": "application/json"}})
	t.append(log, `{"id":1}`, `{"id":2}`)
	p := t.wantStatus(http.StatusOK, http.MethodGet, t.baseURL()+"/v1/stream/"+name)
	require.Equal(t, "application/json", p.contentType)
	require.JSONEq(t, `[{"id":1},{"id":2}]`, p.body)
}

func readByLink(t *trial) {
	t.useGuardedNode()
	stored := t.create("chat/"+richName, "a", "b", "c")
	other := t.create("other", "secret")
	client := t.connect(fields{"token": t.createToken("backend", "append,read")})
	link := t.link(client, fields{"name": stored.Name()})
	t.wantLines(link, "a", "b", "c")
	t.wantLines(link+"&backward&from=3&limit=50", "b", "a")

	parsed, err := url.Parse(link)
	require.NoError(t, err)
	require.Equal(t, "/v1/entries/"+stored.Name(), parsed.Path)
	t.wantStatus(http.StatusForbidden, http.MethodGet, t.baseURL()+"/v1/entries/"+other.Name()+"?"+parsed.RawQuery)
	t.wantStatus(http.StatusForbidden, http.MethodPost, link)

	// This one has the claims of a link to the other log, and the signature of the first.
	ofOther := t.link(client, fields{"name": other.Name()})
	altered := ofOther[:strings.LastIndex(ofOther, ".")] + link[strings.LastIndex(link, "."):]
	t.wantStatus(http.StatusUnauthorized, http.MethodGet, altered)

	ofPrefix := t.link(client, fields{"prefix": t.prefix + "chat/user:ann+"})
	t.wantLines(ofPrefix, "a", "b", "c")

	// A link allows no more than its token, and ends with it.
	t.wantStatus(http.StatusForbidden, http.MethodGet, t.link(client, fields{"name": "outside"}))
	t.revokeToken("backend")
	t.wantStatus(http.StatusUnauthorized, http.MethodGet, link)

	r := t.try(t.connect(fields{"token": t.suite.guarded.rootToken}), "link", fields{"baseUrl": t.baseURL(), "name": stored.Name()})
	t.wantRefusal(r.Error, "INVALID")
	require.Contains(t, r.Error.Message, "wpd token create")
	require.NotContains(t, r.Error.Message, t.suite.guarded.rootToken)
}

func followPastExpiry(t *trial) {
	t.useGuardedNode()
	stored := t.create("log", "a", "b", "c")
	client := t.connect(fields{"token": t.createToken("backend", "read")})

	// On a busy machine, a link may expire before it has given its entries.
	var link string
	var events page
	for lifetime := time.Second; len(t.dataIn(events)) < 2; lifetime *= 2 {
		link = t.link(client, fields{"name": stored.Name(), "lifetimeMs": lifetime.Milliseconds()})
		events = t.fetch(http.MethodGet, link+"&from=-2&live=sse")
		require.Contains(t, []int{http.StatusOK, http.StatusUnauthorized}, events.status, events.body)
	}
	t.wantData([]string{"b", "c"}, t.dataIn(events))
	require.Regexp(t, `event: ?error\n(.+\n)*data:.*"status":401`, events.body)
	t.wantStatus(http.StatusUnauthorized, http.MethodGet, link)

	t.store(stored, "d")
	t.wantLines(t.link(client, fields{"name": stored.Name()})+"&from=4&to=5&live=sse", "d")
}
