package repocheck

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The table of the benchmark "A database" has the cost of a steady trickle, which other pages repeat.
const (
	totalsRow = `| **in all, rounded** | # | # | # |`

	toBucket         = 0 // its columns
	toJournalBuckets = 2
)

// TestTotalsOfATrickleAgree checks that the benchmark's rows add up to its totals, and that other pages have the same.
func TestTotalsOfATrickleAgree(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	benchmarks := r.read("docs/reference/benchmarks.md")
	totals := figuresOfRow(t, benchmarks, totalsRow)

	for column, total := range totals {
		var sum float64
		for _, item := range []string{"dollars for the appends", "for collection, after the first hour", "for compaction and metadata", "for the backups"} {
			sum += figuresOfRow(t, benchmarks, `| `+item+` | # | # | # |`)[column]
		}
		assert.InDelta(t, sum, total, 5, "column %d", column)
	}
	for _, page := range []string{"README.md", "docs/operations/cost.md"} {
		for _, column := range []int{toBucket, toJournalBuckets} {
			total := fmt.Sprintf("$%v", totals[column])
			assert.True(t, strings.Contains(r.read(page), total), "%s lacks the total of %s", page, total)
		}
	}
}

// figuresOfRow finds the only row of a page that starts like template, and returns the numbers that stand in place of each #.
func figuresOfRow(t *testing.T, page, template string) (figures []float64) {
	pattern := "(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(template), "#", `([\d.]+)`)
	rows := regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1)
	require.Len(t, rows, 1, "the chart takes a point from the row %s", template)
	for _, text := range rows[0][1:] {
		figure, err := strconv.ParseFloat(text, 64)
		require.NoError(t, err)
		figures = append(figures, figure)
	}
	return figures
}
