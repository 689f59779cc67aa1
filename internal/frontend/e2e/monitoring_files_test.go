package e2e

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	metrics "github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/wpd-io/wpd/internal/tools/postgres"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

const (
	repository    = "../../../"
	prometheusDir = repository + "deploy/prometheus/"
	runbook       = "docs/operations/monitor.md"
)

type alert struct {
	Alert, Expr         string
	Labels, Annotations map[string]string
}

// promQuery is an expression of an alert or of the dashboard. text is what shows the result's labels.
type promQuery struct{ owner, expr, text string }

func read(t *testing.T, path string) []byte {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return text
}

func alerts(t *testing.T) (all []alert) {
	var file struct{ Groups []struct{ Rules []alert } }
	require.NoError(t, yaml.Unmarshal(read(t, prometheusDir+"alerts.yaml"), &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	require.NotEmpty(t, all)
	return all
}

type panel struct {
	Type, Title, Description string
	Datasource               struct{ UID string }
	FieldConfig              struct{ Defaults struct{ Unit string } }
	Targets                  []struct{ Expr, LegendFormat string }
	Panels                   []panel // of a collapsed row
}

// dashboard returns the panels, and the queries of panels and variables.
func dashboard(t *testing.T) (panels []panel, queries []promQuery) {
	var file struct {
		Panels     []panel
		Templating struct {
			List []struct{ Name, Type, Query string }
		}
	}
	require.NoError(t, json.Unmarshal(read(t, repository+"deploy/grafana/wpd.json"), &file))
	for _, p := range file.Panels {
		if panels = append(panels, p.Panels...); p.Type != "row" {
			panels = append(panels, p)
		}
	}
	require.NotEmpty(t, panels)
	for _, p := range panels {
		for _, q := range p.Targets {
			queries = append(queries, promQuery{p.Title, q.Expr, q.LegendFormat})
		}
	}
	for _, v := range file.Templating.List {
		if v.Type == "query" {
			queries = append(queries, promQuery{v.Name, labelValues.ReplaceAllString(v.Query, "count by ($2) ($1)"), ""})
		}
	}
	return panels, queries
}

func TestEveryAlertHasTestsAndARunbookEntry(t *testing.T) {
	var file struct {
		Tests []struct {
			Cases []struct {
				Alertname string
				Alerts    []any `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	require.NoError(t, yaml.Unmarshal(read(t, prometheusDir+"alerts_test.yaml"), &file))
	var names, fires, quiet, entries []string
	for _, test := range file.Tests {
		for _, c := range test.Cases {
			if len(c.Alerts) > 0 {
				fires = append(fires, c.Alertname)
			} else {
				quiet = append(quiet, c.Alertname)
			}
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^### (Wpd\w+)\n\n[^#]`).FindAllSubmatch(read(t, repository+runbook), -1) {
		entries = append(entries, string(m[1]))
	}
	for _, a := range alerts(t) {
		names = append(names, a.Alert)
		assert.Contains(t, []string{"warning", "critical"}, a.Labels["severity"], a.Alert)
		assert.Equal(t, runbook+"#"+strings.ToLower(a.Alert), a.Annotations["runbook"])
	}
	assert.ElementsMatch(t, names, slices.Compact(slices.Sorted(slices.Values(fires))), "cases that fire")
	assert.ElementsMatch(t, names, slices.Compact(slices.Sorted(slices.Values(quiet))), "cases that do not fire")
	assert.ElementsMatch(t, names, entries, "runbook entries")
}

func TestPanels(t *testing.T) {
	// Each node reports these for the whole cluster.
	summed := regexp.MustCompile(`sum[^{]*\b(wpd_gc_paused|wpd_cluster_(logs|chains|sealing_chains|commits_total|applied_index|members\w*|failure_tolerance))\b`)
	panels, _ := dashboard(t)
	for _, p := range panels {
		assert.Equal(t, "${datasource}", p.Datasource.UID, p.Title)
		assert.NotEmpty(t, p.Description, p.Title)
		assert.NotEmpty(t, p.FieldConfig.Defaults.Unit, p.Title)
		assert.NotEmpty(t, p.Targets, p.Title)
		for _, q := range p.Targets {
			assert.NotRegexp(t, summed, q.Expr, p.Title)
			for _, s := range selectors(q.Expr) {
				assert.Contains(t, s.matchers, `job="$cluster"`, "%s: %s would mix clusters", p.Title, s.metric)
			}
		}
	}
}

func TestNodesExportWhatIsNamed(t *testing.T) {
	c := startCluster(t)
	c.load(t, 0)
	exported := c.exported(t)
	c.checkReference(t, exported)
	exported["up"] = nil // Prometheus adds it
	receiver := metrics.NewRegistry()
	postgres.NewMetrics(receiver, "shop")
	receiver.MustRegister(&bucketjournal.MeterCollector{Meters: []*bucketjournal.Meter{{URL: "s3://a"}}, Problems: func() []error { return []error{nil} }})
	families, err := receiver.Gather()
	require.NoError(t, err)
	for _, f := range families {
		exported[f.GetName()] = []string{f.GetMetric()[0].GetLabel()[0].GetName()}
	}

	_, queries := dashboard(t)
	for _, a := range alerts(t) {
		queries = append(queries, promQuery{a.Alert, a.Expr, a.Annotations["summary"]})
	}
	for _, name := range regexp.MustCompile(`wpd_\w+[a-z]\b`).FindAllString(string(read(t, repository+runbook)), -1) {
		_, plain := exported[name]
		_, histogram := exported[name+"_bucket"]
		assert.True(t, plain || histogram, "%s names %s", runbook, name)
	}
	for _, q := range queries {
		assert.NotEmpty(t, selectors(q.expr), q.owner)
		assert.Empty(t, unknownNames(q, exported), q.owner)
	}
	assert.Equal(t, []string{"wpd_gone", "kind", "method", "code"}, unknownNames(promQuery{
		expr: `sum by (op, method) (rate(wpd_gone[5m] offset 1h)) / on (job) wpd_blobstore_requests_total{result="a{b}", kind!~"x"} > 1e3`,
		text: "{{ $labels.instance }} {{code}}",
	}, exported))
}

// These take PromQL apart as far as the checks need. Prometheus itself parses it in TestPrometheus.
var (
	labelValues  = regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	grouping     = regexp.MustCompile(`\b(?:by|without|on|ignoring|group_left|group_right) *\(([^)]*)\)`)
	token        = regexp.MustCompile(`\[[^]]*\]|\d[\w.]*|([a-z_]\w*) *(\(|\{(?:"[^"]*"|[^"}])*\})?`)
	matcherLabel = regexp.MustCompile(`(\w+) *[=!][=~]? *"[^"]*"`)
	shownLabel   = regexp.MustCompile(`\{\{ *(?:\$labels\.)?(\w+) *\}\}`)
	word         = regexp.MustCompile(`\w+`)
	keywords     = []string{"and", "or", "unless", "offset", "bool"}
)

type selector struct{ metric, matchers string }

func selectors(expr string) (all []selector) {
	for _, m := range token.FindAllStringSubmatch(grouping.ReplaceAllString(expr, ""), -1) {
		if m[1] != "" && m[2] != "(" && !slices.Contains(keywords, m[1]) {
			all = append(all, selector{m[1], m[2]})
		}
	}
	return all
}

// unknownNames returns the metrics of a query that are not exported, and the labels that its metrics lack.
func unknownNames(q promQuery, exported map[string][]string) (unknown []string) {
	check := func(label string, known []string) {
		if label != "job" && label != "instance" && !slices.Contains(known, label) {
			unknown = append(unknown, label)
		}
	}
	var ofAll []string
	for _, s := range selectors(q.expr) {
		labels, ok := exported[s.metric]
		if !ok {
			unknown = append(unknown, s.metric)
		}
		ofAll = append(ofAll, labels...)
		for _, m := range matcherLabel.FindAllStringSubmatch(s.matchers, -1) {
			check(m[1], labels)
		}
	}
	for _, m := range append(grouping.FindAllStringSubmatch(q.expr, -1), shownLabel.FindAllStringSubmatch(q.text, -1)...) {
		for _, label := range word.FindAllString(m[1], -1) {
			check(label, ofAll)
		}
	}
	return unknown
}
