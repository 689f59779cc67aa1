package httpapi

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The label values are fixed, so that clients cannot add series.
var (
	methodLabels = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodOptions, otherMethod}
	statusLabels = []string{"2xx", "3xx", "4xx", "5xx", abandoned}
)

const (
	otherMethod = "other"
	abandoned   = "abandoned"
)

// Metrics counts and times the requests below /v1/.
type Metrics struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
}

// NewMetrics returns metrics that are not registered yet.
func NewMetrics() *Metrics {
	m := &Metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "wpd_http_requests_total",
			Help: "Requests to the HTTP API, by method and class of status; abandoned if the client left before the status. A rise of 5xx means that the node cannot serve them.",
		}, []string{"method", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "wpd_http_request_seconds",
			Help:    "Time from a request's header to its status, by method. Live reads and the pulls of subscriptions are left out, because they wait for entries.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 16),
		}, []string{"method"}),
	}
	for _, method := range methodLabels {
		for _, status := range statusLabels { // from the start, so that the first one shows as a rise
			m.requests.WithLabelValues(method, status)
		}
	}
	return m
}

// Collectors returns what to register.
func (m *Metrics) Collectors() []prometheus.Collector {
	return []prometheus.Collector{m.requests, m.seconds}
}

// Wrap measures next. A request counts when it gets its status, since an event stream may go on
// for an hour after that.
func (m *Metrics) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, apiPrefix) {
			next.ServeHTTP(w, r)
			return
		}
		measured := &measuredWriter{ResponseWriter: w, metrics: m, request: r, begin: time.Now()}
		next.ServeHTTP(measured, r)
		measured.count(http.StatusOK)
	})
}

type measuredWriter struct {
	http.ResponseWriter
	metrics *Metrics
	request *http.Request
	begin   time.Time
	counted bool
}

func (w *measuredWriter) WriteHeader(code int) {
	w.count(code)
	w.ResponseWriter.WriteHeader(code)
}

func (w *measuredWriter) Write(b []byte) (int, error) {
	w.count(http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w *measuredWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *measuredWriter) count(code int) {
	if w.counted || code < http.StatusOK {
		return
	}
	w.counted = true
	r := w.request
	method, status := r.Method, statusLabels[min(code/100, 5)-2]
	if !slices.Contains(methodLabels, method) {
		method = otherMethod
	}
	if r.Context().Err() != nil { // the handler answers that with 503, which is no fault of the node
		status = abandoned
	}
	w.metrics.requests.WithLabelValues(method, status).Inc()
	waitsForEntries := isPull(r) || method == http.MethodGet && r.URL.Query().Has("live")
	if !waitsForEntries {
		w.metrics.seconds.WithLabelValues(method).Observe(time.Since(w.begin).Seconds())
	}
}
