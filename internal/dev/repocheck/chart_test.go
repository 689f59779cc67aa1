package repocheck

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
)

// chartPoint matches a point's position and the first line of its label.
var chartPoint = regexp.MustCompile(`translate\((\d+ \d+)\)">\s*<use [^>]+>\s*<text [^>]+>([^<]+)`)

// TestChartMatchesTables checks the position and label of each point in the chart of latency against cost.
func TestChartMatchesTables(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	benchmarks := r.read("docs/reference/benchmarks.md")
	want := make(map[string]string) // positions by label

	commits := figuresOfRow(t, benchmarks, `| a commit: p50; p99, ms | #; # | #; # | #; # |`)
	totals := figuresOfRow(t, benchmarks, totalsRow)
	for _, column := range []int{toBucket, toJournalBuckets} {
		ms, dollars := commits[2*column], totals[column]
		want[fmt.Sprintf("%v ms, $%v", ms, dollars)] = chartPosition(ms, dollars)
	}
	for _, budget := range []string{"200", "50"} {
		row := figuresOfRow(t, benchmarks, `| `+budget+` | # (#) | # (#) | # (#) |`)
		ms, dollars := row[0], row[4]
		want[fmt.Sprintf("%v ms, $%v", ms, dollars)] = chartPosition(ms, dollars)
	}
	for _, bucketsAndBudget := range []string{"3 | 300", "2 | none", "1 | none"} {
		row := figuresOfRow(t, benchmarks, `| `+bucketsAndBudget+` | 100 | # ms | # ms | $# |`)
		ms, dollars := row[0], row[2]
		want[fmt.Sprintf("%v ms, $%v", ms, dollars)] = chartPosition(ms, dollars)
	}
	ms := figuresOfRow(t, benchmarks, `| the same on three nodes, p50 | # ms |`)[0]
	bill := figuresOfRow(t, r.read("docs/operations/cost.md"), `| 1 | journal | 3 | 1 GiB | # | # | # | # |`)
	requests, traffic := bill[1], bill[3]
	want[fmt.Sprintf("%v ms, $%v for requests and $%v for traffic", ms, requests, traffic)] = chartPosition(ms, requests+traffic)

	drawn := make(map[string]string)
	for _, point := range chartPoint.FindAllStringSubmatch(r.read("docs/start/latency-and-cost.svg"), -1) {
		position, label := point[1], point[2]
		drawn[label] = position
	}
	assert.Equal(t, want, drawn, "give the points of docs/start/latency-and-cost.svg these labels and positions")
}

// chartPosition returns the coordinates of a point on the chart's axes.
func chartPosition(ms, dollars float64) string {
	return fmt.Sprintf("%.0f %.0f", 80+0.7*dollars, 340-110*math.Log10(ms))
}
