//go:build wpd_no_http

package node

// validateBuild refuses an HTTP listener and the API, so there is nothing to serve.
const httpLinked = false

func (h *HTTPAPIConfig) requests() int { return 0 }

func (c *Config) validateHTTPAPI() error { return nil }

func (n *Node) serveHTTP() {}
