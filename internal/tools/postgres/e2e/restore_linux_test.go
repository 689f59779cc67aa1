package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func (w *world) readFile(elements ...string) string {
	text, err := os.ReadFile(filepath.Join(elements...))
	require.NoError(w, err)
	return string(text)
}

// restoreResult returns a new data directory, and what the restore printed.
func (w *world) restoreResult(args ...string) (data string, r postgres.Restored) {
	w.Helper()
	data = w.path("data")
	w.json(&r, append([]string{"pg", "restore", "db", "--to", data}, args...)...)
	return data, r
}

// refusesRestore expects an error that leaves nothing behind.
func (w *world) refusesRestore(code int, message string, args ...string) {
	w.Helper()
	data := w.mkdir("data")
	w.pg("restore", append([]string{"--to", data}, args...)...).fails(code, message)
	files, err := os.ReadDir(data)
	require.NoError(w, err)
	require.Empty(w, files)
}

// commitWaits starts a commit, and returns once it waits for a standby.
func (s *server) commitWaits(n int) *process {
	s.sql("CHECKPOINT") // the checkpointer tells the other processes that commits must wait
	p := s.w.start("psql", "-h", s.socket, "-c", fmt.Sprintf("INSERT INTO t VALUES (%d)", n))
	s.w.until("the commit waits", func() bool {
		require.True(s.w, p.running(), "the commit has returned")
		return s.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == "1"
	})
	return p
}

// The backup is older than synchronous_standby_names, as in the manual's first example.
func TestSuccessorIsProtected(t *testing.T) {
	w := newWorld(t).startNodes(1)
	old := w.initdb(1)
	const name = " application_name=shop-wal"
	receiver := w.pg("receive", "--dsn", old.dsn()+name)
	old.backup()
	old.set("synchronous_standby_names", `"shop-wal"`)
	old.sql("CHECKPOINT")
	old.insert(1)
	old.kill()
	receiver.kill()

	s := w.open(w.restore("--failover"))
	commit := s.commitWaits(2)
	receiver = w.pg("receive", "--dsn", s.dsn()+name)
	require.Zero(t, commit.wait())

	// The next successor has the whole list, which no backup has.
	const list = `ANY 2 ("shop-wal", replica)`
	s.set("synchronous_standby_names", list)
	w.until("the receiver has stored the list", func() bool { return strings.Contains(w.wpd("read", "db/settings"), "replica") })
	s.kill()
	receiver.kill()
	s = w.open(w.restore("--failover"))
	s.has("1 2")
	require.Equal(t, list, s.sql("SHOW synchronous_standby_names"))
	s.kill()

	w.open(w.restore("--failover", "--synchronous-standby-names", "")).insert(3)
}

func TestStandbysFollowASuccessor(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	old.set("wal_keep_size", "64MB")
	old.insert(1)
	old.sql("SELECT pg_create_restore_point('one')")
	old.insert(2)
	old.stop()
	receiver.stop()

	s := w.open(w.restore("--failover", "--target-name", "one"))
	require.NotRegexp(t, "recovery_|restore_command", w.readFile(s.data, "postgresql.auto.conf"))
	s.set("wal_keep_size", "64MB")
	s.receive()
	s.insert(3)
	standby := s.standby()
	w.run("pg_rewind", "-D", old.data, "--source-server", "user=postgres host="+s.socket, "-R", "--no-sync")
	rewound := w.launch(old.data)
	rewound.says("ready to accept read-only connections")
	s.insert(4)
	standby.becomes(rowsQuery, "1 3 4")
	rewound.becomes(rowsQuery, "1 3 4")
}

func TestTargets(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.stop()
	w.configure(s.data, "max_prepared_transactions = 1\nautovacuum = off")
	s = w.open(s.data)
	s.receive()
	first := s.backup()
	s.insert(1)
	s.sql("SELECT pg_create_restore_point('it''s one')")
	xid := s.sql("INSERT INTO t VALUES (2); SELECT pg_current_xact_id()")
	s.sql("CREATE TABLE dropped (n int)")
	s.sql("BEGIN; DROP TABLE dropped; SAVEPOINT a; INSERT INTO t VALUES (3); PREPARE TRANSACTION 'p'")
	prepared := s.sql("SELECT transaction FROM pg_prepared_xacts")
	s.sql("COMMIT PREPARED 'p'")
	s.insert(4)
	second := s.backup()
	s.insert(5)
	afterLast := s.sql("SELECT to_json(clock_timestamp()) #>> '{}'")
	s.sql("SELECT pg_create_restore_point('last')")
	last := s.sql("SELECT pg_switch_wal()") // so WAL is stored after that time, but no commit
	s.becomes(fmt.Sprintf("SELECT flush_lsn >= '%s' FROM pg_stat_replication WHERE application_name = 'wpd'", last), "t")

	var list []postgres.BackupStatus
	w.json(&list, "pg", "backups", "db")
	require.Equal(t, []postgres.BackupStatus{{Backup: first}, {Backup: second}}, list)
	require.Regexp(t, first.ID+".*\n"+second.ID, w.wpd("pg", "backups", "db"))

	w.restores("1", "--target-name", "it's one")
	w.restores("1 2", "--target-xid", xid)
	w.restores("1 2 3", "--target-xid", prepared)
	w.restores("1 2 3 4", "--target-immediate")
	w.restores("", "--target-immediate", "--backup", first.ID)
	_, r := w.restoreResult("--target-name", "last")
	require.Equal(t, second.ID, r.Backup.ID)

	w.refusesRestore(3, "after the last commit", "--target-time", afterLast, "--failover")
	w.refusesRestore(3, `no restore point "two"`, "--target-name", "two")
	w.refusesRestore(3, `no restore point`, "--target-name", "it's one", "--backup", second.ID)
	w.refusesRestore(3, "transaction 99999 does not end", "--target-xid", "99999")
	w.refusesRestore(3, `no backup "nonsense"`, "--backup", "nonsense")
	require.False(t, w.status().Fenced)

	// The restore keeps a target that the administrator adds afterwards.
	data := w.restore("--backup", first.ID)
	w.configure(data, "recovery_target_name = 'it''s one'")
	w.open(data).has("1")
}

func TestBackupOfADelayedStandby(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.receive()
	s.insert(1)
	standby := s.standby()
	standby.stop()
	// The configuration also has a target that an earlier recovery has left, and the standby's own paths.
	pidFile := w.path("pid")
	w.configure(standby.data, fmt.Sprintf("include 'more.conf'\ndata_directory = '%s'\nexternal_pid_file = '%s'", standby.data, pidFile))
	w.run("/bin/sh", "-c", `printf "Recovery_Min_Apply_Delay 1h # late\nrecovery_target_name='stale'\n" > "$0/more.conf"`, standby.data)
	standby = w.launch(standby.data)
	standby.says("ready to accept read-only connections")
	standby.backup()
	s.insert(2)
	s.sql("SELECT pg_create_restore_point('stale')")
	s.insert(3)

	data := w.path("data")
	restore := w.pg("restore", "--to", data)
	restore.fails(0, "setting=recovery_target_name")
	restore.fails(0, "setting=recovery_min_apply_delay")
	copied := w.open(data)
	copied.has("1 2 3")
	require.Equal(t, data, copied.sql("SHOW data_directory"))
	require.Equal(t, standby.cmd.Process.Pid, number(t, w.readFile(pidFile)))
}

func TestTargetEpoch(t *testing.T) {
	const epoch = 1 << 32
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.stop()
	w.run("pg_resetwal", "--epoch=2", s.data)
	s = w.open(s.data)
	s.receive()
	s.backup()
	xid := number(t, s.sql("INSERT INTO t VALUES (1); SELECT pg_current_xact_id()"))
	require.Equal(t, 2, xid/epoch)
	s.insert(2)

	w.restores("1", "--target-xid", fmt.Sprint(xid))
	for _, other := range []int{xid - epoch, xid + epoch} {
		w.refusesRestore(3, fmt.Sprintf("would stop at transaction %d of epoch 2", xid), "--target-xid", fmt.Sprint(other))
	}
	w.pg("restore", "--to", w.path("data"), "--target-xid", fmt.Sprint(xid%epoch)).fails(0, fmt.Sprint("transaction=", xid))
}

func TestKeptSettingsAreNamed(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.receive()
	hba := filepath.Join(s.data, "pg_hba.conf")
	w.configure(s.data, fmt.Sprintf("port = 5440\nhba_file = '%s'", hba))
	s.backup()

	restore := w.pg("restore", "--to", w.path("data"))
	restore.fails(0, "setting=hba_file")
	restore.fails(0, "port=5440")
	_, r := w.restoreResult()
	require.Subset(t, r.Kept, map[string]string{"port": "5440", "hba_file": hba})
}

func TestGroupAccess(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	receiver := s.receive()
	private := s.backup()
	s.stop()
	receiver.stop()
	w.run("/bin/chmod", "-R", "g+rX", s.data) // as initdb -g leaves it
	s = w.open(s.data)
	s.receive()
	space := w.mkdir("space")
	s.sql(fmt.Sprintf("CREATE TABLESPACE fast LOCATION '%s'", space))
	s.backup()
	s.insert(1)

	modes := func(dirs ...string) map[fs.FileMode]bool {
		all := map[fs.FileMode]bool{}
		for _, dir := range dirs {
			require.NoError(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
				if err == nil && info.Mode().Type() != fs.ModeSymlink {
					all[info.Mode()] = true
				}
				return err
			}))
		}
		return all
	}
	mapped := w.path("space")
	restored := w.open(w.restore("--tablespace-map", space+"="+mapped))
	restored.stop()
	require.Equal(t, map[fs.FileMode]bool{0o640: true, fs.ModeDir | 0o750: true}, modes(restored.data, mapped))
	require.Equal(t, map[fs.FileMode]bool{0o600: true, fs.ModeDir | 0o700: true}, modes(w.restore("--backup", private.ID)))
}

// The manual's commands for Debian run as they are printed, but with all clusters in the test's directory.
func TestDebianLayout(t *testing.T) {
	w := newWorld(t)
	version := filepath.Base(filepath.Dir(w.bin))
	if !strings.HasPrefix(w.bin, "/usr/lib/postgresql/") {
		t.Skip("needs Debian's PostgreSQL")
	}
	root, socket := w.mkdir("etc"), w.mkdir("socket")
	w.env = append(w.env, "PG_CLUSTER_CONF_ROOT="+root, "PGSYSCONFDIR="+root)
	w.startNodes(1)
	require.NoError(t, os.WriteFile(root+"/createcluster.conf", fmt.Appendf(nil,
		"data_directory = '%s/%%v/%%c'\nlisten_addresses = ''\nunix_socket_directories = '%s'\ninitdb_options = '--no-sync -U postgres --auth=trust'\n", w.dir, socket), 0o644))
	w.run("/usr/bin/pg_createcluster", version, "main", "-p", "5432", "-l", w.path("log"), "-o", "max_connections=123")
	original := filepath.Join(w.dir, version, "main")
	s := &server{data: original, socket: socket, process: w.start("postgres", "-c", "config_file="+filepath.Join(root, version, "main", "postgresql.conf"))}
	w.Cleanup(s.kill)
	s.says("ready to accept connections")
	s.sql("CREATE ROLE wpd LOGIN REPLICATION; CREATE TABLE t (n int)")
	s.receive()
	s.backup()
	s.insert(1)

	_, script, _ := strings.Cut(w.readFile("../../../../docs/postgres/README.md"), "## Debian")
	_, script, _ = strings.Cut(script, "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	script = strings.NewReplacer("sudo -u postgres ", "", "sudo ", "", "/var/lib/postgresql", w.dir, "15", version, "shop", "db",
		"pg_createcluster", "pg_createcluster -p 5433 -l "+w.path("log")).Replace(strings.ReplaceAll(script, "--token-file /etc/wpd/shop.token", ""))
	out := w.run("/bin/sh", "-ec", `PATH=$PATH:$0; trap 'pg_ctl -D "$1" -m immediate stop' EXIT
`+script+`ask() { psql -h "$2" -p 5433 -Atc "$3"; }
until [ "$(ask "$@" 'SELECT pg_is_in_recovery()')" = f ]; do sleep 0.1; done
ask "$@" "SELECT 'rows', sum(n), current_setting('data_directory') FROM t"`, filepath.Dir(w.program), filepath.Join(w.dir, version, "trial"), socket)
	require.Contains(t, out, "pg_ctlcluster "+version+" trial start")
	require.Contains(t, out, "rows|1|"+filepath.Join(w.dir, version, "trial"))

	// In any other directory the printed command works, even with a copy of the original's configuration.
	for _, copied := range []bool{false, true} {
		data, r := w.restoreResult()
		if copied {
			w.run("/bin/cp", "-r", filepath.Join(root, version, "main")+"/.", data)
		}
		w.configure(data, fmt.Sprintf("listen_addresses = ''\nunix_socket_directories = '%s'", w.mkdir("socket")))
		w.run(r.Start[0], append(r.Start[1:], "-l", w.path("log"))...)
		pidFile := w.readFile(data, "postmaster.pid")
		w.run("pg_ctl", "-D", data, "-m", "immediate", "stop")
		require.Equal(t, data, strings.Split(pidFile, "\n")[1])
	}
	s.insert(2)
}
