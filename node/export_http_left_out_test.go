//go:build wpd_no_http

package node

import "net/http"

// APIHandler refuses every request, so the tests of the HTTP API fail in this build, and the others can run.
func APIHandler(*Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "the build tag wpd_no_http leaves out the HTTP API", http.StatusNotImplemented)
	})
}
