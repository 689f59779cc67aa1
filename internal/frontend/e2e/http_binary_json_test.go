package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

func TestJSONStreamKeepsBytesThatAreNotUTF8(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(201, "PUT", "stream/j", "", "Content-Type", "application/json")
	log, err := a.Client().Log(t.Context(), "j")
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for _, data := range []string{"\xff\x00", "\"\xe9\"", "\ufeff\xff", "\ufffd", "1"} {
		_, err := w.Append(t.Context(), []byte(data))
		require.NoError(t, err)
	}
	a.want(204, "POST", "stream/j", "", "Stream-Closed", "true") // so that the event stream ends

	const want = `[{"data_b64":"/wA="},{"data_b64":"Iuki"},{"data_b64":"77u//w=="},"` + "\ufffd" + `",1]`
	body, _ := a.want(200, "GET", "stream/j", "")
	require.Equal(t, want, body)
	a.says(200, "GET", "stream/j?offset=-1&live=sse", "", "data:"+want+"\n")
}
