package auth

import (
	"errors"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
)

type metrics struct {
	set      telemetry.Metrics
	failures *prometheus.CounterVec
}

func newMetrics() *metrics {
	m := &metrics{set: telemetry.Metrics{Prefix: "wpd_auth_"}}
	m.failures = m.set.CounterVec("failures_total", "Logins and calls that were refused for their credential: token (also OIDC), password, certificate, link, or none if it was missing or unusable. The audit log has the details.", "credential")
	for _, credential := range []string{byToken, byPassword, byCertificate, byLink, byNothing} {
		m.failures.WithLabelValues(credential) // from the start, so that the first one shows as a rise
	}
	return m
}

// countFailure counts err if it refuses the credentials.
func (m *metrics) countFailure(c Credentials, err error) {
	if !errors.Is(err, api.ErrUnauthenticated) {
		return
	}
	credential := byNothing
	switch {
	case strings.HasPrefix(c.Authorization, linkScheme):
		credential = byLink
	case c.Authorization != "":
		credential = byToken
	case c.Password != nil:
		credential = byPassword
	case c.OnlyCertificate():
		credential = byCertificate
	}
	m.failures.WithLabelValues(credential).Inc()
}

// Collectors returns the metrics to register.
func (a *Authorizer) Collectors() []prometheus.Collector { return a.metrics.set.All }
