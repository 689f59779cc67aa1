package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// AnyOrigin in Config.Origins allows every origin.
const AnyOrigin = "*"

// ParseOrigins reads a list of origins, separated by commas, into the form that browsers send.
func ParseOrigins(list string) (origins []string, err error) {
	for origin := range strings.SplitSeq(list, ",") {
		origin = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(origin), "/"))
		if origin == "" {
			continue
		}
		u, err := url.Parse(origin)
		if origin != AnyOrigin && (err != nil || u.Host == "" || origin != u.Scheme+"://"+u.Host || strings.Contains(origin, "*")) {
			return nil, fmt.Errorf("CORS origin %q: want a scheme, a host and perhaps a port, such as https://app.example.com or http://localhost:5173", origin)
		}
		if port := u.Port(); u.Scheme == "https" && port == "443" || u.Scheme == "http" && port == "80" {
			origin = strings.TrimSuffix(origin, ":"+port)
		}
		origins = append(origins, origin)
	}
	return origins, nil
}

const (
	allowedMethods = "GET, HEAD, POST, PUT, DELETE, OPTIONS"
	allowedHeaders = "Authorization, Content-Type, If-Match, If-None-Match, Last-Event-ID, Stream-Seq, Stream-TTL, Stream-Expires-At, Stream-Closed, " +
		"Stream-Forked-From, Stream-Fork-Offset, Stream-Fork-Sub-Offset, Producer-Id, Producer-Epoch, Producer-Seq, Traceparent, Tracestate, Wpd-Encrypt, Wpd-Writer"
	exposedHeaders = "ETag, Location, Retry-After, Stream-Next-Offset, Stream-Cursor, Stream-Up-To-Date, Stream-Closed, Stream-TTL, Stream-Expires-At, " +
		"Stream-SSE-Data-Encoding, Producer-Epoch, Producer-Seq, Producer-Expected-Seq, Producer-Received-Seq, Filter-Counts, Filter-Warnings, Log-Life, Topic-Partitions, Link, " +
		"Snapshot-Id, Snapshot-Next-Lsn, Snapshot-Metadata, " +
		"Log-Open-Transaction, Log-Missed-Deletions, Wpd-Writer, Wpd-Fenced, Subscription-Id, Subscription-Waiting"
)

// safeHeaders keep a browser from running a response, or embedding it in another site's page.
// Every response shares the values.
var safeHeaders = http.Header{
	"X-Content-Type-Options":       {"nosniff"},
	"Content-Security-Policy":      {"sandbox; default-src 'none'"},
	"Cross-Origin-Resource-Policy": {"same-origin"},
	"Vary":                         {"Origin, Sec-Fetch-Dest"},
}

// checkHost sets safeHeaders, and refuses a host that is not this node's.
func (s *Server) checkHost(h http.Header, r *http.Request) error {
	for key, value := range safeHeaders {
		h[key] = value
	}
	// A page can point a name of its own at this machine, and is then of the same origin.
	if !s.cfg.TokensRequired && !s.ownHost(r.Host) && !slices.Contains(s.cfg.Origins, schemeOf(r)+r.Host) {
		return Errorf(http.StatusForbidden, "host %.300q is refused, because this node needs no token: "+
			"use localhost or an IP address, or name the server's own URL in --http-cors-origin", r.Host)
	}
	return nil
}

var sameOrigin = http.NewCrossOriginProtection()

// checkConsole lets only the console's own page call the console. Config.Origins does not apply:
// those pages may use streams, but may not, for example, drain a node.
func (s *Server) checkConsole(h http.Header, r *http.Request) error {
	if err := s.checkHost(h, r); err != nil {
		return err
	}
	if sameOrigin.Check(r) != nil {
		return Errorf(http.StatusForbidden, "origin %.300q is refused: only the console's own page may call the console", r.Header.Get("Origin"))
	}
	return nil
}

// checkBrowser sets the headers for browsers, and refuses what a web page must not do.
func (s *Server) checkBrowser(h http.Header, r *http.Request) error {
	if err := s.checkHost(h, r); err != nil {
		return err
	}
	if dest := r.Header.Get("Sec-Fetch-Dest"); dest != "" && dest != "empty" && dest != "document" {
		return Errorf(http.StatusForbidden, "a stream is not served as a page's %.40q: use fetch or EventSource", dest)
	}
	switch origin := r.Header.Get("Origin"); {
	case origin == "", origin == originOf(r):
	case slices.Contains(s.cfg.Origins, origin), slices.Contains(s.cfg.Origins, AnyOrigin),
		s.mux.GoesByLink(r): // the page brings its only credential, so its origin decides nothing
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Expose-Headers", exposedHeaders)
	default: // with tokens too: a browser sends a client certificate on any page's behalf
		return Errorf(http.StatusForbidden, "origin %.300q is refused: --http-cors-origin names the origins that may use this API", origin)
	}
	return nil
}

func (s *Server) ownHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	_, err := netip.ParseAddr(host)
	return err == nil || host == "localhost" || slices.Contains(s.cfg.Hosts, host)
}

// preflight needs no token, because browsers send none. It tells nothing of any log.
func preflight(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Allow", allowedMethods)
	if h.Get("Access-Control-Allow-Origin") != "" {
		h.Set("Access-Control-Allow-Methods", allowedMethods)
		h.Set("Access-Control-Allow-Headers", allowedHeaders)
		h.Set("Access-Control-Max-Age", "600")
	}
	w.WriteHeader(http.StatusNoContent)
}
