package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const patroniConfig = `
scope: db
name: %[1]s
restapi: {listen: "127.0.0.1:%[2]s", connect_address: "127.0.0.1:%[2]s"}
etcd3: {host: "%[3]s"}
bootstrap:
  dcs: {loop_wait: 1, ttl: 120, retry_timeout: 50, synchronous_mode: true}
  initdb: [no-sync, {auth: trust}]
postgresql:
  listen: 127.0.0.1:%[4]s
  connect_address: 127.0.0.1:%[4]s
  data_dir: %[5]s
  pgpass: %[5]s.pgpass
  bin_dir: %[6]s
  basebackup: [no-sync, {checkpoint: fast}]
  authentication: {superuser: {username: postgres}, replication: {username: wpd, password: unused}}
  parameters: {unix_socket_directories: "%[7]s", shared_buffers: 32MB, dynamic_shared_memory_type: mmap}
watchdog: {mode: "off"}
`

// member is a Patroni and its server.
type member struct {
	*process
	config, port string
}

func (w *world) startPatroni(name, etcd string) *member {
	m, data := &member{config: w.path("patroni"), port: w.freePort()}, w.path("data")
	require.NoError(w, os.WriteFile(m.config, fmt.Appendf(nil, patroniConfig, name, w.freePort(), etcd, m.port, data, w.bin, w.dir), 0o644))
	// The server is not Patroni's child, so it would outlive it.
	w.Cleanup(func() {
		pidFile, _ := os.ReadFile(filepath.Join(data, "postmaster.pid")) // missing unless it runs
		if pid, _, ok := strings.Cut(string(pidFile), "\n"); ok && syscall.Kill(number(w.T, pid), syscall.SIGQUIT) == nil {
			w.until("the server has stopped", func() bool { _, err := os.Stat(filepath.Join(data, "postmaster.pid")); return err != nil })
		}
	})
	m.process = w.start("/usr/bin/patroni", m.config)
	return m
}

func (m *member) psql(statements string) *process {
	return m.w.start("psql", "-h", "127.0.0.1", "-p", m.port, "-XAt", "-c", statements)
}

// becomes also waits for a server that is not up.
func (m *member) becomes(query, want string) {
	m.w.Helper()
	m.w.until(query+" gives "+want, func() bool {
		p := m.psql(query)
		return p.wait() == 0 && strings.TrimSpace(p.stdout.String()) == want
	})
}

// The manual's recipe is applied as it is printed.
func TestPatroniSwitchover(t *testing.T) {
	w := newWorld(t)
	for _, program := range []string{"/usr/bin/patroni", "/usr/bin/etcd"} {
		if _, err := exec.LookPath(program); err != nil || !strings.HasPrefix(w.bin, "/usr/lib/postgresql/") {
			t.Skip("needs Debian's Patroni, etcd and PostgreSQL: run .ci/postgres with WPD_TEST_FULL=1")
		}
	}
	w.startNodes(1)
	etcd, peer := "127.0.0.1:"+w.freePort(), "http://127.0.0.1:"+w.freePort()
	w.start("/usr/bin/etcd", "--data-dir", w.path("etcd"), "--listen-client-urls", "http://"+etcd, "--advertise-client-urls", "http://"+etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer).says("ready to serve client requests")
	one := w.startPatroni("one", etcd)
	one.says("initialized a new cluster")
	two := w.startPatroni("two", etcd)
	const synchronous = "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'"
	one.becomes(synchronous, "two")

	dsn := fmt.Sprintf("host=127.0.0.1,127.0.0.1 port=%s,%s user=wpd target_session_attrs=primary", one.port, two.port)
	receiver := w.pg("receive", "--dsn", dsn, "--metrics-listen", "127.0.0.1:0")
	receiver.says("commits do not wait for wpd")
	receiver.shows("wpd_pg_streaming", 1)
	receiver.shows("wpd_pg_synchronous", 0)

	manual, err := os.ReadFile("../../../../docs/postgres/README.md")
	require.NoError(t, err)
	_, recipe, _ := strings.Cut(string(manual), "## Patroni")
	_, recipe, _ = strings.Cut(recipe, "```sh\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	w.env = append(w.env, "PATRONICTL_CONFIG_FILE="+one.config)
	w.run("/bin/sh", "-ec", "export PGHOST=127.0.0.1 PGPORT="+one.port+"\n"+strings.ReplaceAll(recipe, "shop", "db"))
	one.becomes(synchronous, "wpd")
	receiver.shows("wpd_pg_synchronous", 1)
	w.wpd("pg", "backup", "db", "--dsn", dsn)
	require.Zero(t, one.psql("CREATE TABLE t AS SELECT 1 AS n").wait())

	for i, next := range []*member{two, one} {
		names := []string{"one", "two"}
		next.becomes(fmt.Sprint("SELECT pg_is_in_recovery() AND count(*) = ", i+1, " FROM t"), "t")
		w.until("Patroni has switched over", func() bool { // it refuses until it has seen the replica run
			p := w.start("/usr/bin/patronictl", "switchover", "db", "--force", "--master", names[i], "--candidate", names[1-i])
			return p.wait() == 0 && strings.Contains(p.stdout.String(), "Successfully switched over")
		})
		next.becomes(synchronous, "wpd")
		require.Zero(t, next.psql(fmt.Sprintf("INSERT INTO t VALUES (%d)", i+2)).wait())
		receiver.shows("wpd_pg_timeline", i+2)
		receiver.shows("wpd_pg_synchronous", 1)
	}

	receiver.stop()
	late := one.psql("INSERT INTO t VALUES (99)")
	one.becomes("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", "1")
	require.True(t, late.running())

	// Patroni's configuration names its own port and files.
	data := w.restore()
	w.configure(data, fmt.Sprintf("listen_addresses = ''\nport = 5432\nhba_file = '%[1]s/pg_hba.conf'\nident_file = '%[1]s/pg_ident.conf'", data))
	w.open(data).has("1 2 3")
}
