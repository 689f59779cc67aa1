package httpapi

import (
	"cmp"
	"net/http"
	"strings"
)

// A reverse proxy tells the URL that the client used in X-Forwarded-Proto, -Host and -Prefix.
// They are taken from any client, because they grant nothing: a page of another origin cannot
// set them, and checkHost looks at Host alone.

// forwarded returns the value of the proxy that is next to the client.
func forwarded(h http.Header, key string) string {
	first, _, _ := strings.Cut(h.Get(key), ",")
	return strings.TrimSpace(first)
}

func schemeOf(r *http.Request) string {
	switch proto := strings.ToLower(forwarded(r.Header, "X-Forwarded-Proto")); {
	case proto == "http", proto == "https":
		return proto + "://"
	case r.TLS != nil:
		return "https://"
	}
	return "http://"
}

// originOf returns the scheme and the host that the client used.
func originOf(r *http.Request) string {
	return schemeOf(r) + cmp.Or(forwarded(r.Header, "X-Forwarded-Host"), r.Host)
}

// prefixOf returns the path that a proxy has taken off, such as /wpd, or "".
func prefixOf(h http.Header) string {
	if prefix := strings.Trim(forwarded(h, "X-Forwarded-Prefix"), "/"); prefix != "" {
		return "/" + prefix
	}
	return ""
}
