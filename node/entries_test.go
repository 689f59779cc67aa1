package node_test

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// A follower of /v1/entries gets each entry once through a takeover, with the headers that were
// posted at another node than the writer.
func TestEntriesAcrossTakeover(t *testing.T) {
	withBothDurabilities(t, func(t *testing.T, d wpd.Durability) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("s", d)
		handler := c.handler(other)
		do := func(method, query, body string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(method, "http://localhost/v1/entries/s?"+query, strings.NewReader(body)))
			return w
		}
		followed := make(chan string, 1)
		go func() { followed <- do("GET", "follow&limit=4", "").Body.String() }()
		require.Equal(t, 200, do("POST", "", `{"data":1}`+"\n"+`{"headers":[{"key_b64":"/w==","value":"v"}],"data":2}`).Code)
		time.Sleep(time.Minute)
		c.Kill(writer)
		require.JSONEq(t, `{"first_lsn":4,"count":1}`, do("POST", "", `{"headers":{"k":"v"},"data":3}`).Body.String())
		require.NotEqual(t, writer, c.Writer("s"))
		require.Regexp(t, `^{"lsn":1,[^\n]*Z","data":"0"}
{"lsn":2,[^\n]*Z","data":"1"}
{"lsn":3,[^\n]*"headers":\[{"key_b64":"/w==","value":"v"}\],"data":"2"}
 +{"lsn":4,[^\n]*"headers":\[{"key":"k","value":"v"}\],"data":"3"}
$`, <-followed, "spaces keep the idle connection open")
	})
}
