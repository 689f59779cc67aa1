package price

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrices(t *testing.T) {
	for _, c := range []struct {
		bucket            string
		overrides         []string
		requests, storage float64 // of the requests below, and of 100 GiB
		source            string  // empty: no prices are known
	}{
		{"s3://x?region=y", nil, 0.0154, 2.3, "Amazon S3 Standard, 2025"},
		{"azblob://x", nil, 0.01694, 1.8, "Azure Blob, Hot, LRS, 2025"},
		{"file:///x", nil, 0, 0, ""},
		{"", nil, 0, 0, ""},
		{"file:///x", []string{"gs"}, 0.0154, 2, "GCS Standard, one region, 2025"},
		{"azblob://x", []string{"s3", "create=1", "delete=0.1"}, 2.5054, 2.3, "--prices"},
		{"", []string{"create=1"}, 2, 0, "--prices"},
		{"gs://x", []string{"storage=0.5"}, 0.0154, 50, "--prices"},
	} {
		p, err := Of(c.bucket, c.overrides)
		require.NoError(t, err, c)
		if c.source == "" {
			require.Nil(t, p, c)
			continue
		}
		require.Equal(t, c.source, p.Source, c)
		require.InDelta(t, c.requests, p.Requests(2000, 1000, 1000, 5000), 1e-9, c)
		require.InDelta(t, c.storage, p.StoragePerMonth(100<<30), 1e-9, c)
	}
	for override, why := range map[string]string{"oss": "no provider", "put=1": "no kind", "create=-1": "no price", "create=x": "no price", "create=NaN": "no price"} {
		_, err := Of("s3://x", []string{override})
		require.ErrorContains(t, err, why, override)
	}
}

// The prices are those of docs/operations/cost.md.
func TestPricesDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/cost.md")
	require.NoError(t, err)
	for scheme, row := range map[string]string{"s3": "S3 Standard", "azblob": "Azure Blob, Hot, LRS", "gs": "GCS Standard, one region"} {
		p := lists[scheme]
		require.Equal(t, p.Create, p.List, "one column has both")
		require.Contains(t, string(page), fmt.Sprintf("| %s | %v | %v | free | %.3f |", row, p.Create, p.Read, p.Storage))
		require.Contains(t, p.Source, strings.TrimPrefix(row, "Amazon "))
		require.Zero(t, p.Delete)
	}
}

func TestText(t *testing.T) {
	for dollars, want := range map[float64]string{0: "$0.00", 1e-9: "<$0.01", 0.0051: "$0.01", 855.364: "$855.36"} {
		require.Equal(t, want, Text(dollars))
	}
}
