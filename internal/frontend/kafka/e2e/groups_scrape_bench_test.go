//go:build unix

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkScrape scrapes a node that writes 10,000 partitions. Each group has an offset in all of them.
func BenchmarkScrape(b *testing.B) {
	const topics, partitions = 10, 1000
	registry := prometheus.NewRegistry()
	c := kafkatest.Start(b, 1, func(c *node.Config) { c.Registerer = registry })
	conn := c.Conn(0)
	batches, offsets := make([][]byte, partitions), make([]int64, partitions)
	for i := range batches {
		batches[i] = recordtest.Encode(0, recordtest.Values("x")...)
	}
	for i := range topics {
		c.CreateTopic(fmt.Sprint("t", i), partitions)
		for _, p := range kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest(fmt.Sprint("t", i), 0, batches...)).Topics[0].Partitions {
			require.NoError(b, kafkatest.ErrorOf(p.ErrorCode, p.ErrorMessage))
		}
	}
	handler := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	committed := 0
	for _, groups := range []int{0, 1, 10} {
		for ; committed < groups; committed++ {
			m := &member{Conn: conn, group: fmt.Sprint("g", committed), generation: -1}
			require.Zero(b, kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: m.group}).ErrorCode)
			for i := range topics {
				require.NoError(b, m.send(m.commitRequest(fmt.Sprint("t", i), "", offsets...)))
			}
		}
		b.Run(fmt.Sprint("groups=", groups), func(b *testing.B) {
			b.ReportAllocs()
			var page *httptest.ResponseRecorder
			before := cpuTime(b)
			for b.Loop() {
				page = httptest.NewRecorder()
				handler.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			}
			b.ReportMetric((cpuTime(b)-before).Seconds()/float64(b.N), "CPU-s/op")
			require.Contains(b, page.Body.String(), "\nwpd_group_scrape_errors 0\n")
			if groups > 0 {
				require.Contains(b, page.Body.String(), fmt.Sprintf("\nwpd_group_lag_records{group=\"g0\",topic=\"t0\"} %d\n", partitions))
			}
		})
	}
}
