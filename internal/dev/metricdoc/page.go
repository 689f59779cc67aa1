package main

import (
	"fmt"
	"slices"
	"strings"
)

const introduction = `# Metrics

<!-- Generated from the definitions in the code by "go generate ./cmd/wpd". Do not edit. -->

A node serves its metrics at ` + "`/metrics`" + ` of its HTTP listener, in Prometheus's format. A section says so if another command serves them.
[Monitor](../operations/monitor.md) explains how to scrape them, which ones not to sum, and the alerts.

A metric with labels may be absent until it has its first value, and a metric of a feature may be absent while that is off.
A histogram has the series ` + "`_bucket`, `_sum` and `_count`. Nodes also export the standard `go_*` and `process_*` metrics." + `
`

// section holds the metrics whose names begin with one of its prefixes.
type section struct {
	title    string
	prefixes []string
	about    string
}

// sections are in the order of the page. Each metric needs one, which says what exports it if that is not every node.
var sections = []section{
	{"The node", []string{"wpd_node_", "wpd_limit_", "wpd_tls_", "wpd_auth_"}, "[WpdLimitNearlyReached](../operations/monitor.md#wpdlimitnearlyreached) lists the values of the label `limit`."},
	{"Appends, reads and the scrub", []string{"wpd_wal_"}, ""},
	{"Single logs", []string{"wpd_log_"}, "These need the setting [`log_metrics`](../operations/monitor.md#metrics-of-single-logs)."},
	{"Chains", []string{"wpd_segment_"}, ""},
	{"Journals", []string{"wpd_journal_"}, "See [Journals](../operations/journals.md). Those with the label `bucket` need the setting `journal_buckets`."},
	{"The object store", []string{"wpd_blobstore_"}, ""},
	{"The disk cache", []string{"wpd_diskcache_"}, "These need the setting `cache_dir`."},
	{"The cluster", []string{"wpd_cluster_"}, ""},
	{"Garbage collection and the trash", []string{"wpd_gc_", "wpd_trash_"}, "See [Retention](../use/retention.md) and [the trash](../use/trash.md)."},
	{"Compaction by key", []string{"wpd_clean_"}, "See [Compaction by key](../use/compaction.md)."},
	{"Encryption", []string{"wpd_keys_"}, "See [Encryption at rest](../operations/encryption.md)."},
	{"OIDC", []string{"wpd_oidc_"}, "Only a node with an [OIDC issuer](../operations/tokens.md#oidc) has these."},
	{"gRPC", []string{"wpd_rpc_"}, ""},
	{"The HTTP API", []string{"wpd_http_"}, "See [the HTTP API](../use/http.md)."},
	{"Kafka clients", []string{"wpd_kafka_"}, "These need a [Kafka listener](../kafka/README.md)."},
	{"Cursors and consumer groups", []string{"wpd_cursor_", "wpd_group_"}, "See [cursors](../use/clients.md) and [consumer groups](../kafka/groups.md)."},
	{"Subscriptions", []string{"wpd_subscription_"}, "See [subscriptions](../use/subscriptions.md)."},
	{"Transactions", []string{"wpd_transaction_"}, "See [Transactions](../use/transactions.md)."},
	{"PostgreSQL", []string{"wpd_pg_"}, "[`wpd pg receive`](commands/pg.md#wpd-pg-receive) serves these at the address of `--metrics-listen`."},
	{"Mirror", []string{"wpd_mirror_"}, "[`wpd mirror`](commands/mirror.md#wpd-mirror) serves these at the address of `--metrics-listen`."},
}

var escaper = strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "\n", " ")

func (s section) holds(m metric) bool {
	return slices.ContainsFunc(s.prefixes, func(prefix string) bool { return strings.HasPrefix(m.name, prefix) })
}

func render(metrics []metric) (string, error) {
	rows := make([]string, len(sections))
	for _, m := range metrics {
		i := slices.IndexFunc(sections, func(s section) bool { return s.holds(m) })
		if i < 0 {
			return "", fmt.Errorf("%s belongs to no section of the page: add its prefix to sections in internal/dev/metricdoc/page.go", m.name)
		}
		rows[i] += row(m)
	}
	var b strings.Builder
	b.WriteString(introduction)
	for i, s := range sections {
		if rows[i] == "" {
			continue
		}
		fmt.Fprintf(&b, "\n## %s\n\n", s.title)
		if s.about != "" {
			b.WriteString(s.about + "\n\n")
		}
		b.WriteString("| metric | type | labels | meaning |\n|---|---|---|---|\n" + rows[i])
	}
	return b.String(), nil
}

func row(m metric) string {
	labels := ""
	if len(m.labels) > 0 {
		labels = "`" + strings.Join(m.labels, "`, `") + "`"
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", m.name, m.kind, labels, escaper.Replace(m.help))
}
