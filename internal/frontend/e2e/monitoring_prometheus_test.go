package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var withPrometheus = flag.Bool("prometheus", false, "run TestPrometheus, which needs prometheus and promtool on PATH")

const patience = 2 * time.Minute

// variables gives the dashboard's variables the values that Grafana would.
var variables = strings.NewReplacer("$cluster", "wpd", "$node", ".*", "$__rate_interval", "1m")

// TestPrometheus lets Prometheus scrape a cluster with the example configuration.
func TestPrometheus(t *testing.T) {
	if !*withPrometheus {
		t.Skip("needs the flag -prometheus: .ci/monitoring runs it")
	}
	_, panels := dashboard(t)
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, q := range panels {
		rules += fmt.Sprintf("  - {record: q%d, expr: %q}\n", i, variables.Replace(q.expr))
	}
	path := filepath.Join(t.TempDir(), "dashboard.yaml")
	require.NoError(t, os.WriteFile(path, []byte(rules), 0o600))
	out, err := exec.Command("promtool", "check", "rules", path).CombinedOutput()
	require.NoError(t, err, "%s", out)

	c := startCluster(t)
	p := startPrometheus(t, c)
	round := 0
	await := func(what string, load bool, missing func() []string) {
		for deadline := time.Now().Add(patience); ; time.Sleep(time.Second) {
			if load {
				c.load(t, round)
				round++
			}
			left := missing()
			if len(left) == 0 {
				return
			}
			require.True(t, time.Now().Before(deadline), "%s: %q", what, left)
		}
	}
	await("without data", true, func() (empty []string) {
		for _, q := range append(panels,
			promQuery{owner: "a scrub and two cycles at each node", expr: "min(wpd_wal_scrub_passes_total) > 0 and min(wpd_gc_cycles_total) > 1"},
			promQuery{owner: "ten scrapes of each node", expr: "count(count_over_time(wpd_node_info[5m]) >= 10) == 3"},
		) {
			if len(p.query(t, variables.Replace(q.expr))) == 0 {
				empty = append(empty, q.owner)
			}
		}
		return empty
	})

	// Most alerts wait for minutes before they fire, so this looks at their conditions, pending or not.
	active := func() (names []string) {
		for _, a := range alerts(t) {
			// Ten seconds of other tests' files say nothing about a day.
			if a.Alert != "WpdDiskFillingUp" && len(p.query(t, a.Expr)) > 0 {
				names = append(names, a.Alert)
			}
		}
		return names
	}
	await("active in a healthy cluster", true, active)
	require.Empty(t, p.query(t, `max_over_time(ALERTS{alertstate="firing"}[10m])`))

	expect := func(names ...string) {
		await("not raised", false, func() (missing []string) {
			for _, name := range names {
				if len(p.query(t, fmt.Sprintf("ALERTS{alertname=%q}", name))) == 0 {
					missing = append(missing, name)
				}
			}
			return missing
		})
	}
	c.Kill(0)
	expect("WpdNodeDown", "WpdMemberUnhealthy", "WpdQuorumAtRisk")
	c.Kill(1)
	expect("WpdNoLeader")
}

// server is the address of a Prometheus.
type server string

func startPrometheus(t *testing.T, c *monitoredCluster) server {
	dir := t.TempDir()
	example := string(read(t, prometheusDir+"prometheus.yaml"))
	const targets = "10.0.0.1:7073, 10.0.0.2:7073, 10.0.0.3:7073"
	require.Contains(t, example, targets, "Prometheus must scrape nothing but this test's nodes")
	for name, text := range map[string]string{
		"prometheus.yaml": strings.NewReplacer(targets, c.addr(0)+", "+c.addr(1)+", "+c.addr(2), "15s", "2s").Replace(example),
		"alerts.yaml":     string(read(t, prometheusDir+"alerts.yaml")),
		"ca.crt":          string(read(t, c.Credential("ca.crt"))),
		"metrics.token":   c.metricsToken,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().String()
	require.NoError(t, l.Close())
	cmd := exec.Command("prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=data", "--web.listen-address="+addr, "--log.level=warn")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
	require.Eventually(t, func() bool {
		resp, err := http.Get("http://" + addr + "/-/ready")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}, patience, 100*time.Millisecond, "Prometheus does not start")
	return server(addr)
}

type sample struct {
	Metric map[string]string
	Value  [2]any // time and number
}

// query returns the samples of an expression that are numbers.
func (s server) query(t *testing.T, expr string) []sample {
	resp, err := http.PostForm("http://"+string(s)+"/api/v1/query", url.Values{"query": {expr}})
	require.NoError(t, err)
	defer resp.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []sample }
	}
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&answer), expr)
	require.Empty(t, answer.Error, expr)
	return slices.DeleteFunc(answer.Data.Result, func(s sample) bool { return s.Value[1] == "NaN" })
}
