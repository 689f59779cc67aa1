package node_test

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestStreamsNameMeansTheSameEscapedOrNot(t *testing.T) {
	const name = "user:ann+1@example.com"
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		require.Contains(t, c.want(201, 0, "PUT", name, "1").Header().Get("Location"), "/v1/stream/"+name)
		c.want(204, 0, "POST", url.QueryEscape(name), "2")
		c.want(201, 0, "PUT", "fork", "", "Stream-Forked-From", "/v1/stream/"+url.QueryEscape(name))
		for _, path := range []string{name, url.QueryEscape(name), "fork"} {
			require.Equal(t, "[1,2]", c.want(200, 0, "GET", path, "").Body.String())
		}
		c.want(400, 0, "PUT", "user@17", "")
	})
}
