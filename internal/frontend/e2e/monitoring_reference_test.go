package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const metricsPage = "docs/reference/metrics.md"

// checkReference compares each metric that a node exports with its row in the reference, which
// internal/dev/metricdoc reads from the source. exported is the result of c.exported.
func (c *monitoredCluster) checkReference(t *testing.T, exported map[string][]string) {
	page := strings.ReplaceAll(string(read(t, repository+metricsPage)), `\`, "")
	family := regexp.MustCompile(`(?m)^# HELP (wpd_\w+) (.*)\n# TYPE \w+ (\w+)$`)
	for _, i := range c.All() {
		families := family.FindAllStringSubmatch(c.request(t, i, http.MethodGet, "/metrics", ""), -1)
		require.NotEmpty(t, families)
		for _, m := range families {
			name, help, kind := m[1], m[2], m[3]
			series := name
			if kind == "histogram" {
				series += "_count"
			}
			names, ok := exported[series]
			if !ok {
				continue // it has appeared since
			}
			var labels []string
			for _, label := range slices.Sorted(slices.Values(names)) {
				labels = append(labels, "`"+label+"`")
			}
			row := fmt.Sprintf("| `%s` | %s | %s | %s |", name, kind, strings.Join(labels, ", "), help)
			assert.True(t, strings.Contains(page, row), "%s lacks this row; run go generate ./cmd/wpd\n%s", metricsPage, row)
		}
	}
}
