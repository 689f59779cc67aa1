package bench

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// What a benchmark's requests cost: that of an hour, and of a GB.
func TestBenchPrices(t *testing.T) {
	r := &benchResult{Seconds: 1800, Bytes: 5e9}
	r.addRequests(&part{requests: requestCounts{Create: 600_000}})
	r.addRequests(&part{requests: requestCounts{Create: 400_000, Read: 3}})
	r.addPrices("s3://x", nil)
	require.Equal(t, &requestCounts{Create: 1_000_000, Read: 3}, r.Requests)
	require.InDelta(t, 10, r.DollarsPerHour, 1e-4)
	require.InDelta(t, 1, r.DollarsPerGB, 1e-4)

	r.addRequests(&part{noRequests: "no metrics"})
	r.addRequests(&part{requests: requestCounts{Create: 1}})
	require.Nil(t, r.Requests)
	require.Equal(t, "not known: no metrics", r.requestsText())
}

// A benchmark counts its own requests, on a node in this process and on a server,
// and not those of the raw limit.
func TestBenchRequests(t *testing.T) {
	w := clitest.BenchServer(t, true)
	for _, where := range []string{"", " " + strings.Join(w.Flags, " ")} {
		r, _ := benchJSON(t, "append --entries 20 --sync --rounds 2 --window 1 --prices s3"+where)
		require.Empty(t, r.RequestsMissing)
		require.GreaterOrEqual(t, r.Requests.Create, r.Creates)
		require.Less(t, r.Requests.Create, r.Creates+20, "the raw limit makes 20 at least in each round")
		require.Equal(t, "Amazon S3 Standard, 2025", r.Prices)
		require.Positive(t, r.DollarsPerHour)
		require.InEpsilon(t, 0.005/1000*float64(r.Requests.Create)/float64(r.Bytes)*1e9, r.DollarsPerGB, 0.1)
	}
}
