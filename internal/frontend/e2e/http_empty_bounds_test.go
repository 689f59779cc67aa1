package e2e

import (
	"testing"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func TestEmptyBoundsAreRefused(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.create("t", wpd.LogConfig{})
	for _, path := range []string{
		"entries/t?from=", "entries/t?to=", "entries/t?limit=", "entries/t?where=", "entries/t?life=",
		"stream/t?offset=", "stream/t?where=", "logs?limit=",
	} {
		a.want(400, "GET", path, "")
	}
	a.want(400, "PUT", "cursor/c/t?offset=", "")
	a.want(400, "POST", "cursor/c/t?offset=", "")
	a.want(400, "POST", "entries/t?if_tail=", `{"data":1}`)
}
