package node

import (
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

func TestBusiestLogsGetTheSeries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		logs := []wal.Owned{{Log: 1, Name: "idle"}, {Log: 2, Name: "former", Bytes: 1 << 20}, {Log: 3, Name: "steady"}}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(&logCollector{logs: slices.Values(logs), limit: 1})
		scrape := func() string {
			families, err := registry.Gather()
			require.NoError(t, err)
			require.Len(t, families, 4)
			for _, f := range families {
				require.Len(t, f.GetMetric(), 1, f.GetName())
			}
			require.EqualValues(t, 2, families[2].GetMetric()[0].GetGauge().GetValue(), families[2].GetName())
			return families[0].GetMetric()[0].GetLabel()[0].GetValue()
		}
		require.Equal(t, "former", scrape())
		for minute := 1; minute <= 90; minute++ {
			time.Sleep(time.Minute)
			logs[2].Bytes += 1 << 10
			if got := scrape(); minute <= 50 {
				require.Equal(t, "former", got, "a pause does not end a series")
			} else if minute >= 70 {
				require.Equal(t, "steady", got, "old bytes lose their weight")
			}
		}
		logs[0].Bytes += 1 << 20
		require.Equal(t, "idle", scrape(), "a flood shows at once")
	})
}
