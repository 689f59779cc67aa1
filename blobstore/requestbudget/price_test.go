package requestbudget

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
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
		p, err := PricesOf(c.bucket, c.overrides)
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
		_, err := PricesOf("s3://x", []string{override})
		require.ErrorContains(t, err, why, override)
	}
}

func TestJournalPrices(t *testing.T) {
	for _, c := range []struct {
		bucket    string
		overrides []string
		dollars   float64 // of 1,000 creates with 1 GiB; 0: no prices are known
	}{
		{"s3://a--use1-az4--x-s3", nil, 0.00433},
		{"s3://a--use1-az4--x-s3", []string{"gs", "create=9"}, 0.00433},
		{"s3://a", nil, 0.005},
		{"file:///a", nil, 0},
		{"file:///a", []string{"s3"}, 0.00433},
		{"azblob://a", []string{"journal_create=0.003", "journal_write=1"}, 1.003},
	} {
		p, err := JournalPricesOf(c.bucket, c.overrides)
		require.NoError(t, err, c)
		require.Equal(t, c.dollars == 0, p == nil, c)
		if p != nil {
			require.InDelta(t, c.dollars, p.Requests(1000, 0, 0, 0)+p.Written(1<<30), 1e-9, c)
		}
	}
	main, err := PricesOf("file:///x", []string{"journal_create=1"})
	require.NoError(t, err)
	require.Nil(t, main)
	_, err = PricesOf("", []string{"journal_create=x"})
	require.ErrorContains(t, err, "no price")
}

// The prices are those of docs/operations/cost.md, and its sizing follows from them.
func TestPricesDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/cost.md")
	require.NoError(t, err)
	for scheme, row := range map[string]string{"s3": "S3 Standard", "azblob": "Azure Blob, Hot, LRS", "gs": "GCS Standard, one region"} {
		p := priceLists[scheme]
		require.Equal(t, p.Create, p.List, "one column has both")
		require.Contains(t, string(page), fmt.Sprintf("| %s | %v | %v | free | %.3f |", row, p.Create, p.Read, p.Storage))
		require.Contains(t, p.Source, strings.TrimPrefix(row, "Amazon "))
		require.Zero(t, p.Delete)
	}
	require.Contains(t, string(page), fmt.Sprintf("| %v | %.5f | free | %.3f, and %v per GB written |", expressPrices.Create, expressPrices.Read, expressPrices.Storage, expressPrices.Write))
	for _, text := range sizing(priceLists["s3"]) {
		assert.True(t, strings.Contains(string(page), text), "the page lacks: %s", text)
	}
}

// sizing returns the rows of the sizing table, and the assumptions that they follow from.
func sizing(p Prices) (texts []string) {
	const (
		month, day                = HoursPerMonth * 3600, 24 * 3600
		mb, mib, gib              = 1e6, 1 << 20, 1 << 30
		fragment, small           = 8 * mib, mib
		days, overhead            = 7, 1.05
		machine, zonePerGiB       = 70, 0.02
		readsPerCreate, scrubRate = 2, 8 * mib / (256 << 10)
	)
	whole := func(v float64) string {
		return regexp.MustCompile(`\B(\d{3})$`).ReplaceAllString(fmt.Sprintf("%.0f", v), ",$1")
	}
	crossing := mb * month * zonePerGiB / gib
	texts = []string{
		fmt.Sprintf("with %d days of retention", days), fmt.Sprintf("| %v times the retained bytes |", overhead),
		fmt.Sprintf("$%d for a machine and its disk. $%v per GB between zones", machine, zonePerGiB),
		fmt.Sprintf("| %d reads per create", readsPerCreate), fmt.Sprintf("crosses zones costs $%.0f a month", crossing),
		fmt.Sprintf("scrub adds at most $%.0f per node", p.Requests(0, scrubRate*month, 0, 0)),
	}
	for _, logs := range []struct {
		name, memory, flushesText   string
		perNode, flushes, crossings float64
	}{
		{"bucket", "512 MiB", "%v by default", 200, 66, 0},
		{"bucket, `flush_interval: 250ms`", "512 MiB", "%v with `flush_interval: 250ms`", 200, 4, 0},
		{"journal", "1 GiB", "%v for journal logs", 100, 1.5, 2},
	} {
		texts = append(texts, fmt.Sprintf("| %v MB/s per node", logs.perNode), fmt.Sprintf(logs.flushesText, logs.flushes))
		for _, rate := range []float64{1, 100, 1000} {
			nodes := max(3, math.Ceil(rate/logs.perNode)+1)
			full := rate * mb / fragment
			creates := max(nodes*logs.flushes, full)
			if rate*mb/creates < small {
				creates += full
			}
			row, total := fmt.Sprintf("| %s | %s | %v | %s |", whole(rate), logs.name, nodes, logs.memory), 0.0
			for _, cost := range []float64{
				nodes * machine, p.Requests(creates*month, readsPerCreate*creates*month, 0, 0),
				p.StoragePerMonth(uint64(rate * mb * days * day * overhead)), rate * logs.crossings * crossing,
			} {
				row, total = row+" "+whole(cost)+" |", total+math.Round(cost)
			}
			texts = append(texts, row+" **"+whole(total)+"** |")
		}
	}
	return texts
}

func TestText(t *testing.T) {
	for dollars, want := range map[float64]string{0: "$0.00", 1e-9: "<$0.01", 0.0051: "$0.01", 855.364: "$855.36"} {
		require.Equal(t, want, DollarsText(dollars))
	}
}
