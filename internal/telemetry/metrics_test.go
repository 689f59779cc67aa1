package telemetry_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/telemetry"
)

func TestRegisterAllOrNone(t *testing.T) {
	r := prometheus.NewRegistry()
	exported := func() int {
		all, err := r.Gather()
		require.NoError(t, err)
		return len(all)
	}
	var first, second telemetry.Metrics
	first.Counter("b", "help")
	second.Counter("a", "help")
	second.Counter("b", "help")
	require.NoError(t, first.Register(r))
	require.ErrorAs(t, second.Register(r), new(prometheus.AlreadyRegisteredError))
	second.Unregister()
	require.Equal(t, 1, exported(), "the failed set left nothing, and took nothing away")
	first.Unregister()
	require.NoError(t, second.Register(r))
	require.Equal(t, 2, exported())
}

func TestSharedTakesTheRegisteredMetric(t *testing.T) {
	r := prometheus.NewRegistry()
	first, second := telemetry.Metrics{Shared: r}, telemetry.Metrics{Shared: r}
	require.Same(t, first.Counter("a", "help"), second.Counter("a", "help"))
	require.Panics(t, func() { second.CounterVec("a", "help", "label") })
}
