//go:build !wpd_no_http

package node

import (
	"net/http"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
)

// APIHandler returns the HTTP API of a node that has no HTTP listener. Call it once for a node.
func APIHandler(n *Node) http.Handler {
	var s http.Server
	n.cfg.HTTPAPI.Enabled = true
	n.plan = listenerbudget.Divide(n.cfg.wants())
	n.serveAPI(&s, auth.NewMux(n.auth))
	return s.Handler
}
