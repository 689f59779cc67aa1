package bench

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestPrices(t *testing.T) {
	asked := requestCounts{Create: 2000, Read: 1000, List: 1000, Delete: 5000}
	for _, c := range []struct {
		bucket  string
		said    []string
		dollars float64 // of asked; 0: no prices are known
		of      string
	}{
		{"s3://x?region=y", nil, 0.0154, "Amazon S3 Standard, 2025"},
		{"azblob://x", nil, 0.01694, "Azure Blob, Hot, LRS, 2025"},
		{"file:///x", nil, 0, ""},
		{"", nil, 0, ""},
		{"file:///x", []string{"gs"}, 0.0154, "GCS Standard, one region, 2025"},
		{"azblob://x", []string{"s3", "create=1", "delete=0.1"}, 2.5054, "--prices"},
		{"", []string{"create=1"}, 2, "--prices"},
	} {
		p, err := pricesOf(c.bucket, c.said)
		require.NoError(t, err, c)
		if c.dollars == 0 {
			require.Nil(t, p, c)
			continue
		}
		require.Equal(t, c.of, p.of, c)
		require.InDelta(t, c.dollars, p.dollars(asked), 1e-9, c)
	}
	for said, why := range map[string]string{"oss": "no provider", "put=1": "no kind", "create=-1": "no price", "create=x": "no price", "create=NaN": "no price"} {
		_, err := pricesOf("s3://x", []string{said})
		require.ErrorContains(t, err, why, said)
	}
}

// The prices are those of docs/operations.md.
func TestPricesDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	require.NoError(t, err)
	for scheme, row := range map[string]string{"s3": "S3 Standard", "azblob": "Azure Blob, Hot, LRS", "gs": "GCS Standard, one region"} {
		p := listPrices[scheme]
		require.Equal(t, p.create, p.list, "one column has both")
		require.Contains(t, string(page), "| "+row+" | "+strconv.FormatFloat(p.create, 'f', -1, 64)+" | "+strconv.FormatFloat(p.read, 'f', -1, 64)+" | free |")
		require.Contains(t, p.of, strings.TrimPrefix(row, "Amazon "))
		require.Zero(t, p.delete)
	}
}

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
