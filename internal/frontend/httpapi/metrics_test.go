package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

func TestMetrics(t *testing.T) {
	m := NewMetrics()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(m.Collectors()...)
	counts := func() map[string]int {
		families, err := registry.Gather()
		require.NoError(t, err)
		all := map[string]int{}
		for _, f := range families {
			for _, s := range f.GetMetric() {
				key := s.GetLabel()[0].GetValue()
				if n := s.GetHistogram().GetSampleCount(); n > 0 {
					all[key+" timed"] = int(n)
				} else if n := s.GetCounter().GetValue(); n > 0 {
					all[key+" "+s.GetLabel()[1].GetValue()] = int(n)
				}
			}
		}
		return all
	}
	h := m.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if code, err := strconv.Atoi(r.FormValue("code")); err == nil {
			http.Error(w, "text", code)
		}
		if r.FormValue("live") == liveEvents {
			require.NoError(t, http.NewResponseController(w).Flush())
			require.Equal(t, map[string]int{"GET 2xx": 1}, counts(), "a stream counts while it is open")
		}
	}))
	left, leave := context.WithCancel(t.Context())
	leave()
	for _, r := range []*http.Request{
		httptest.NewRequest("GET", "/v1/stream/a?live=sse&code=200", nil),
		httptest.NewRequest("GET", "/v1/stream/a", nil),
		httptest.NewRequest("GET", "/v1/stream/a?code=304", nil),
		httptest.NewRequest("POST", "/v1/stream/a?code=503", nil),
		httptest.NewRequest("BREW", "/v1/stream/a?code=405", nil),
		httptest.NewRequestWithContext(left, "GET", "/v1/stream/a?live=long-poll&code=503", nil),
		httptest.NewRequest("GET", "/metrics?code=500", nil),
	} {
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
	require.Equal(t, map[string]int{
		"GET 2xx": 2, "GET 3xx": 1, "GET abandoned": 1, "POST 5xx": 1, "other 4xx": 1,
		"GET timed": 2, "POST timed": 1, "other timed": 1,
	}, counts())
}
