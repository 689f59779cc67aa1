package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// These tests print the figures of docs/reference/benchmarks.md. They assert no speed.

var (
	mib    = flag.Int("mib", 1024, "size of the table, and of the WAL, in the figures")
	rounds = flag.Int("rounds", 3, "rounds of the figures of recovery and backup")
)

// distantWorld has daemons whose bucket is an S3 in this process's memory, with the latencies of the profile.
func distantWorld(t *testing.T, nodes int) *world {
	if os.Getenv("WPD_FIGURES") == "" {
		t.Skip("set WPD_FIGURES to measure")
	}
	w, s3 := newWorld(t), fakes3.New()
	latency := profileLatency()
	distant := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		time.Sleep(latency(r))
		s3.ServeHTTP(out, r)
	}))
	t.Cleanup(distant.Close)
	w.bucket = fakes3.URL(distant.Listener.Addr().String(), "wpd")
	w.env = append(w.env, "AWS_ACCESS_KEY_ID=any", "AWS_SECRET_ACCESS_KEY=any", "AWS_EC2_METADATA_DISABLED=true")
	return w.startNodes(nodes)
}

// profileLatency returns a function that draws a request's time from the profile of S3, with that of its upload.
func profileLatency() func(*http.Request) time.Duration {
	p := cloudmodel.S3()
	var mu sync.Mutex
	rnd := rand.New(rand.NewPCG(1, 0))
	return func(r *http.Request) time.Duration {
		latency := p.Read
		switch {
		case r.Method == http.MethodPut:
			latency = p.Create
		case r.Method == http.MethodDelete:
			latency = p.Delete
		case r.URL.Query().Has("list-type"):
			latency = p.List
		}
		upload := time.Duration(max(r.ContentLength, 0)) * time.Second / time.Duration(p.BytesPerSecond)
		mu.Lock()
		defer mu.Unlock()
		return latency.Draw(rnd) + upload
	}
}

// compare measures both in turns, and prints the median ratio.
func compare(t *testing.T, what string, rounds int, ours, theirs func() float64) {
	var ratios, a, b []float64
	for i := range rounds {
		a, b = append(a, ours()), append(b, theirs())
		ratios = append(ratios, a[i]/b[i])
		t.Logf("round %d: %.2f against %.2f", i+1, a[i], b[i])
	}
	median := func(v []float64) float64 { slices.Sort(v); return v[len(v)/2] }
	ratio := median(ratios)
	t.Logf("%s: %.2f (%.2f against %.2f); rounds from %.2f to %.2f", what, ratio, median(a), median(b), ratios[0], ratios[rounds-1])
}

func seconds(f func()) float64 {
	start := time.Now()
	f()
	return time.Since(start).Seconds()
}

// rate returns a function that measures transactions a second.
func (s *server) rate(clients string) func() float64 {
	return func() float64 {
		out := s.w.run("pgbench", "-h", s.socket, "-n", "-M", "prepared", "-c", clients, "-T", "2")
		tps, err := strconv.ParseFloat(regexp.MustCompile(`tps = ([\d.]+)`).FindStringSubmatch(out)[1], 64)
		require.NoError(s.w, err)
		return tps
	}
}

// Each side has its own server, and its own daemon and receiver from the same program.
func TestFigureRelease(t *testing.T) {
	released := os.Getenv("WPD_TEST_RELEASED")
	if released == "" {
		t.Skip("give .ci/postgres the released program in WPD_RELEASED")
	}
	ours := distantWorld(t, 1).initdb(16)
	t.Setenv("WPD_TEST_PROGRAM", released)
	theirs := distantWorld(t, 1).initdb(16)
	for _, s := range []*server{ours, theirs} {
		s.w.run("pgbench", "-h", s.socket, "-i", "-q", "-s", fmt.Sprint(max(1, min(16, *mib/16))))
		s.sql("CHECKPOINT")
		s.receive()
	}
	for _, clients := range []string{"1", "16"} {
		compare(t, "transactions a second, clients: "+clients, 2**rounds+1, ours.rate(clients), theirs.rate(clients))
	}
}

func TestFigureCommits(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, "daemons"), func(t *testing.T) {
			w := distantWorld(t, nodes)
			// Two servers, so that neither feeds an idle standby.
			ours, theirs := w.initdb(16), w.initdb(16)
			for _, s := range []*server{ours, theirs} {
				w.run("pgbench", "-h", s.socket, "-i", "-q", "-s", "16")
				s.sql("CHECKPOINT")
			}
			ours.receive()
			w.start("pg_receivewal", "-h", theirs.socket, "-D", w.mkdir("wal"), "--synchronous")
			theirs.set("synchronous_standby_names", "pg_receivewal")
			theirs.becomes("SELECT sync_state FROM pg_stat_replication", "sync")
			theirs.sql("CHECKPOINT")
			for _, clients := range []string{"1", "16"} {
				compare(t, "transactions a second, clients: "+clients, 7, ours.rate(clients), theirs.rate(clients))
			}
			require.NotContains(t, w.wpd("log", "show", "db/wal/1"), "acknowledged from the bucket")
		})
	}
}

// fill makes a table of about -mib, and as much WAL.
func (s *server) fill() {
	s.sql(fmt.Sprintf("CREATE TABLE filled AS SELECT n, md5(n::text) AS key, repeat(md5((-n)::text), 2) || repeat(' ', 350) AS text FROM generate_series(1, %d) n", *mib*2048))
}

func TestFigureRecovery(t *testing.T) {
	w := distantWorld(t, 1)
	s := w.initdb(16)
	s.set("max_wal_size", "4GB")
	s.set("wal_keep_size", "4GB")
	receiver := s.receive()
	b := s.backup()
	s.fill()
	s.insert(1)
	t.Log("WAL:", s.sql(fmt.Sprintf("SELECT pg_size_pretty(pg_current_wal_lsn() - '%v')", b.Start)))
	s.kill()
	receiver.stop()
	recovery := func(local bool) func() float64 {
		return func() float64 {
			data := w.restore()
			if local {
				w.replaceInSettings(data, "recovery_end_command", fmt.Sprintf("restore_command = 'cp %s/pg_wal/%%f %%p'\nrecovery_end_command", s.data))
			}
			var restored *server
			took := seconds(func() {
				restored = w.launch(data)
				restored.says("redo done")
			})
			restored.says("ready to accept connections")
			restored.has("1")
			restored.kill()
			require.NoError(t, os.RemoveAll(data))
			return took
		}
	}
	compare(t, "seconds of recovery", *rounds, recovery(false), recovery(true))
}

// timed returns the seconds that a wpd pg command takes, and prints its memory.
func (w *world) timed(command string, args ...string) float64 {
	var peak string
	took := seconds(func() {
		p := w.pg(command, args...)
		// The usage that wait reports would include this process's memory, from before the exec.
		for ; p.running(); time.Sleep(10 * time.Millisecond) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid)) // it may just have ended
			if _, rest, ok := strings.Cut(string(status), "VmHWM:"); ok {
				peak = strings.Fields(rest)[0]
			}
		}
		require.Zero(w, p.wait(), p.stderr.String())
	})
	w.Logf("%s: peak RSS %d MiB", command, number(w.T, peak)>>10)
	return took
}

func TestFigureBackup(t *testing.T) {
	w := distantWorld(t, 1)
	s := w.initdb(16)
	s.fill()
	s.sql("CHECKPOINT")
	s.receive()
	var dir string
	reference := func() float64 {
		require.NoError(t, os.RemoveAll(dir))
		dir = w.path("backup")
		return seconds(func() {
			w.run("pg_basebackup", "-h", s.socket, "-D", dir, "-Ft", "-X", "none", "-c", "fast", "--compress", "client-zstd")
		})
	}
	compare(t, "seconds of a backup", *rounds, func() float64 { return w.timed("backup", "--dsn", s.dsn()) }, reference)
	compare(t, "seconds of a restore", *rounds, func() float64 {
		data := filepath.Join(w.dir, "restored")
		defer func() { require.NoError(t, os.RemoveAll(data)) }()
		return w.timed("restore", "--to", data)
	}, reference)
}

// The reference reads the same logs with wpd read, and discards them. Both find them in no cache of the node.
func TestFigureVerify(t *testing.T) {
	w := distantWorld(t, 1)
	s := w.initdb(16)
	receiver := s.receive()
	s.backup()
	s.fill()
	s.backup()
	receiver.stop()
	s.kill()
	logs := []string{"db/wal/1"}
	for _, b := range w.status().Backups {
		logs = append(logs, "db/base/"+b.ID)
	}
	cold := func(measure func() float64) func() float64 {
		return func() float64 {
			w.nodes[0].stop()
			w.restart(w.nodes[0])
			return measure()
		}
	}
	compare(t, "seconds of a verification", *rounds, cold(func() float64 { return w.timed("verify") }), cold(func() float64 {
		return seconds(func() {
			for _, log := range logs {
				w.run("/bin/sh", "-c", `exec "$0" read "$1" --format raw >/dev/null`, w.program, log)
			}
		})
	}))
	t.Log(w.wpd("pg", "verify", "db"))
}
