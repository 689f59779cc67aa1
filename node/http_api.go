//go:build !wpd_no_http

package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/logservice"
)

// requests is 0 if the API is off.
func (h *HTTPAPIConfig) requests() int {
	if !h.Enabled {
		return 0
	}
	return cmp.Or(h.Requests, httpapi.RequestsDefault)
}

func (c *Config) tokensRequired() bool {
	return c.TLS.required() || c.Auth.RootTokenFile != "" && !c.TLS.transitional()
}

func (c *Config) validateHTTPAPI() error {
	origins, err := httpapi.ParseOrigins(c.HTTPAPI.CORSOrigins)
	switch {
	case err != nil:
		return err
	case c.HTTPAPI.Requests < 0:
		return errors.New("the limit of HTTP requests is negative")
	case c.HTTPAPI.Enabled && c.HTTPListen == "":
		return errors.New("the HTTP API needs the HTTP listener: give it an address")
	case slices.Contains(origins, httpapi.AnyOrigin) && !c.tokensRequired():
		return errors.New("the CORS origin * needs tokens, or any web page could read and write every log: name the origins instead")
	}
	return nil
}

// serveAPI adds the API to the listener's server.
func (n *Node) serveAPI(s *http.Server, mux *auth.Mux) {
	c := &n.cfg
	if !c.HTTPAPI.Enabled {
		return
	}
	config := httpapi.Config{
		Logs: n.router.Streams(), Ready: n.readyForAPI, WantsJournals: n.router.WantsJournalsByName, TokensRequired: c.tokensRequired(),
		Requests: n.plan.HTTPRequests, BodyBytes: n.plan.HTTPBodies, ResponseBytes: n.plan.HTTPResponses, FetchBytes: n.plan.HTTPFetches,
		SpareConnections: n.plan.HTTPSpare, Console: n.newConsole(), Logger: c.Logger, Withdrawal: n.router.Withdrawal(),
	}
	config.Origins, _ = httpapi.ParseOrigins(c.HTTPAPI.CORSOrigins) // validate has looked
	for _, addr := range []string{c.HTTPListen, c.Cluster.AdvertiseHTTP} {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			config.Hosts = append(config.Hosts, strings.ToLower(host))
		}
	}
	if c.TracerProvider != nil {
		config.Tracer = sync.OnceValue(func() *tracing.Tracer { return tracing.New(c.TracerProvider, n.member.Name()) })
	}
	front := httpapi.New(n.draining, mux, config)
	front.HandleTransfers(n.transfers, n.router)
	front.HandleCursors(func() logservice.Cursors { return n.cursors })
	front.HandleSubscriptions(func() logservice.Subscriptions { return n.subscriptions })
	front.HandleLogs(n.router)
	front.HandlePrefixes(n.router)
	front.HandleWriters(n.router)
	n.closers = append(n.closers, func(context.Context) error {
		front.Wait()
		return nil
	})
	metrics := httpapi.NewMetrics()
	s.Handler, n.httpMetrics = metrics.Wrap(front), metrics.Collectors()
}

func (n *Node) readyForAPI(ctx context.Context) error {
	if n.router.Local() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, httpReadTimeout)
	defer cancel()
	_, err := n.router.AwaitLocal(ctx)
	return err
}
