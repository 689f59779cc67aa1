package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func (w *world) replaceInSettings(data, old, replacement string) {
	path := filepath.Join(data, "postgresql.auto.conf")
	text, err := os.ReadFile(path)
	require.NoError(w, err)
	require.Contains(w, string(text), old)
	require.NoError(w, os.WriteFile(path, []byte(strings.ReplaceAll(string(text), old, replacement)), 0o600))
}

// PostgreSQL takes most failures of restore_command for the end of the WAL.
func TestFailedFetchStopsRecovery(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	s.insert(1)
	s.nextSegment()
	s.insert(2)
	last := s.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")
	s.kill()

	out := w.path("out")
	require.Equal(t, 1, w.pg("fetch", "000000010000000100000000", out).wait())
	require.Equal(t, 1, w.pg("fetch", "00000002.history", out).wait())
	w.pg("fetch", last, out, "--tls").fails(200, "wpd pg fetch")
	w.pg("fetch", last, w.dir+"/missing/out").fails(200, "no such file")
	require.NoFileExists(t, out)

	// wpd goes away just before the last segment, when the database is consistent already.
	data := w.restore()
	w.replaceInSettings(data, "--wait 1m --prefetch-dir pg_wal/wpd_prefetch", "")
	w.configure(data, "recovery_prefetch = off") // or the server asks for the segment before it replays the others
	gate := w.path("gate")
	w.replaceInSettings(data, "restore_command = '", fmt.Sprintf("restore_command = 'while [ %%f = %s -a ! -e %s ]; do sleep 0.1; done; ", last, gate))
	restored := w.launch(data)
	restored.says("consistent recovery state reached")
	w.nodes[0].stop()
	require.NoError(t, os.WriteFile(gate, nil, 0o644))
	restored.fails(1, "exit code 200")
	require.NotContains(t, restored.stderr.String(), "selected new timeline")

	w.restores("1 2", "--bucket", w.bucket)

	// The same directory recovers everything once wpd is back. With --wait, it may start first.
	w.replaceInSettings(data, " pg fetch ", " pg fetch --wait 3m ")
	restored = w.launch(data)
	restored.says("waits for wpd")
	w.restart(w.nodes[0])
	restored.says("ready to accept connections")
	restored.has("1 2")
}

// standby starts a streaming standby, without wpd.
func (s *server) standby() *server {
	data := s.w.path("data")
	s.w.run("pg_basebackup", "-D", data, "-h", s.socket, "-R", "-c", "fast", "--no-sync")
	standby := s.w.launch(data)
	standby.says("ready to accept read-only connections")
	return standby
}

// replace inserts a last row in the old primary, kills it, and promotes s.
func (s *server) replace(old *server, n int) *server {
	old.insert(n)
	s.becomes(fmt.Sprint("SELECT count(*) FROM t WHERE n = ", n), "1")
	old.kill()
	require.Equal(s.w, "t", s.sql("SELECT pg_promote()"))
	return s
}

func TestTimelines(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s.set("wal_keep_size", "64MB")
	s.insert(1)
	afterOne := s.sql("SELECT to_json(clock_timestamp()) #>> '{}'")
	s.insert(2)
	follower := w.launch(w.restore("--standby"))
	follower.says("ready to accept read-only connections")

	// The receiver follows the first promotion. It misses the next two, and the WAL before them.
	s = s.standby().replace(s, 3)
	receiver.stop()
	receiver = s.receive()
	s.insert(4)
	s.set("synchronous_standby_names", "")
	third := s.standby()
	fourth := third.standby()
	s.becomes("SELECT flush_lsn = pg_current_wal_flush_lsn() FROM pg_stat_replication WHERE application_name = 'wpd'", "t")
	receiver.stop()
	s = fourth.replace(third.replace(s, 5), 6)
	receiver = s.receive()
	s.insert(7)

	status := w.status("--dsn", s.dsn())
	require.Len(t, status.Timelines, 4)
	require.NotZero(t, uint64(status.Timelines[1].From)%uint64(status.SegmentSize), "the switch is inside a segment")
	require.Len(t, status.Restorable, 1)
	require.True(t, status.Server.Synchronous)
	follower.becomes(rowsQuery, "1 2 3 4 5 6 7")
	follower.kill()
	w.restores("1 2 3 4 5 6 7")
	w.restores("1", "--target-time", afterOne)
	w.restores("1 2 3 4 5", "--target-timeline", "2")
	w.pg("restore", "--to", w.path("data"), "--target-time", "2001-01-01T00:00:00Z").fails(3, "before the oldest backup")
	w.pg("restore", "--to", w.path("data"), "--target-lsn", "0/1").fails(3, "before the oldest backup")
	w.pg("restore", "--to", w.path("data"), "--target-lsn", "FF/0").fails(3, "not before the end of the stored WAL")

	// A failover to an earlier point abandons three timelines, and the backup on them.
	s.backup()
	s = w.open(w.restore("--failover", "--target-time", afterOne))
	receiver.kill()
	s.receive()
	s.insert(8)
	afterEight := s.sql("SELECT pg_current_wal_lsn()")
	s.sql("SELECT pg_logical_emit_message(true, 'test', 'after the target')")
	s.insert(9)
	w.wpd("pg", "expire", "db", "--keep", "1")
	w.restores("1 8", "--target-lsn", afterEight)
	w.restores("1 2 3 4 5 6 7", "--target-timeline", "4")

	// The new backup holds the target of that restore, which must not stop the next one.
	b := s.backup()
	s.insert(10)
	require.Contains(t, w.wpd("pg", "expire", "db", "--keep", "1"), b.ID)
	require.Len(t, w.status().Backups, 1)
	require.Equal(t, 1, strings.Count(w.wpd("log", "list"), "db/base/"))
	w.restores("1 8 9 10")
	w.pg("restore", "--to", w.path("data"), "--target-time", afterOne).fails(3, "before the oldest backup")
}

func TestOldPrimaryReturns(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	old.insert(1)

	// A copy fences nothing, and cannot write.
	trial := w.open(w.restore())
	trial.insert(100)
	w.pg("receive", "--dsn", trial.dsn()).fails(4, "is a copy of database db")
	w.pg("backup", "--dsn", trial.dsn()).fails(4, "is a copy of database db")
	trial.kill()
	old.insert(2)

	// Nor does a failover that is refused.
	w.pg("restore", "--to", old.data, "--failover").fails(4, "is not empty")
	old.insert(3)

	// The old receiver is paused during the failover, and learns of it only from wpd's refusal.
	require.NoError(t, receiver.cmd.Process.Signal(syscall.SIGSTOP))
	superseded, data := w.restore("--failover"), w.restore("--failover")
	late := w.start("psql", "-h", old.socket, "-c", "INSERT INTO t VALUES (99)")
	const waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
	old.becomes(waiting, "1")
	require.NoError(t, receiver.cmd.Process.Signal(syscall.SIGCONT))
	receiver.fails(4, "is fenced")
	w.pg("receive", "--dsn", old.dsn()).fails(4, "is fenced")

	s := w.open(data)
	s.has("1 2 3")
	loser := w.open(superseded)
	w.pg("receive", "--dsn", loser.dsn()).fails(4, "is fenced")
	receiver = s.receive()
	s.insert(4)

	for _, deposed := range []*server{old, loser} {
		w.pg("receive", "--dsn", deposed.dsn()).fails(4, "is fenced")
		w.pg("backup", "--dsn", deposed.dsn()).fails(4, "is fenced")
	}
	s.insert(5)
	require.Equal(t, 1, strings.Count(receiver.stderr.String(), "msg=streaming"), "the successor's receiver was not disturbed")
	require.True(t, late.running())
	require.Equal(t, "1", old.sql(waiting))
	w.restores("1 2 3 4 5")
}

func TestAnotherServer(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	other := w.initdb(1)
	w.pg("receive", "--dsn", other.dsn()).fails(4, "system identifier")
	w.pg("backup", "--dsn", other.dsn()).fails(4, "system identifier")
	require.Equal(t, "0", other.sql("SELECT count(*) FROM pg_replication_slots"))

	// A server whose disk was rolled back has the same identifier and timeline, and other WAL.
	s.stop()
	snapshot := w.path("data")
	w.run("/bin/cp", "-a", s.data, snapshot)
	receiver.stop()
	s = w.open(s.data)
	receiver = s.receive()
	s.insert(1)
	receiver.stop()
	s = w.open(snapshot)
	w.pg("receive", "--dsn", s.dsn()).fails(4, "is not the WAL that database db has stored")
	s.sql("SET synchronous_commit = local; INSERT INTO t SELECT generate_series(1, 2000)")
	w.pg("receive", "--dsn", s.dsn()).fails(4, "is not the WAL that database db has stored")
	w.restores("1")
}

func TestLostSlot(t *testing.T) {
	for name, lose := range map[string]func(*server){
		"dropped":     func(s *server) { s.sql("SELECT pg_drop_replication_slot('wpd_db')") },
		"invalidated": func(s *server) { s.set("max_slot_wal_keep_size", "1MB") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s, receiver := protected(w)
			s.insert(1)
			receiver.stop()
			s.set("synchronous_standby_names", "")
			s.becomes("SELECT active FROM pg_replication_slots WHERE slot_name = 'wpd_db'", "f")
			lose(s)
			s.insert(2)
			for range 4 {
				s.nextSegment()
				s.sql("CHECKPOINT")
			}
			w.pg("receive", "--dsn", s.dsn()).fails(7, "slot wpd_db was lost")
			s.becomes("SELECT count(*) FROM pg_replication_slots", "0")

			s.receive("--accept-gap")
			s.insert(3)
			require.True(t, w.status().Restorable[0].Gap)
			w.pg("restore", "--to", w.path("data")).fails(7, "has a gap")
			data := w.restore("--accept-gap")
			w.replaceInSettings(data, "--accept-gap", "")
			w.launch(data).fails(1, "has a gap")
			w.restores("1", "--accept-gap")

			s.backup()
			s.insert(4)
			require.Len(t, w.status().Restorable, 2)
			w.restores("1 2 3 4")
		})
	}
}

// wpd cluster accept-loss skips LSNs that may have held confirmed WAL.
func TestLostJournal(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w, "--upload-interval", "1m")
	s.insert(1)
	w.nodes[0].kill()
	receiver.kill()
	require.NoError(t, os.RemoveAll(filepath.Join(w.dir, "n1", "journal")))
	w.restart(w.nodes[0])
	var chain []string
	w.until("a chain waits for its journal", func() bool {
		chain = regexp.MustCompile(`accept-loss (\d+)`).FindStringSubmatch(w.wpd("status"))
		return chain != nil
	})
	w.wpd("cluster", "accept-loss", chain[1], "--yes")

	segment := s.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")
	w.pg("fetch", segment, w.path("out")).fails(200, "has a gap")
	w.pg("restore", "--to", w.path("data")).fails(7, "has a gap")
	require.Contains(t, w.wpd("pg", "status", "db"), "then a gap")
	w.restores("", "--accept-gap")

	// This server still has the WAL, so the receiver can store it again.
	s.receive().says("the last entries of the log are lost")
	s.insert(2)
	w.restores("1 2")
}

func TestSegmentsAreThoseOfPgReceivewal(t *testing.T) {
	for _, mib := range []int{1, 16, 64} {
		t.Run(fmt.Sprint(mib, "MiB"), func(t *testing.T) {
			w := newWorld(t).startNodes(1)
			s := w.initdb(mib)
			s.set("wal_keep_size", "1GB")
			s.set("autovacuum", "off")
			receiver := s.receive()
			s.nextSegment()
			dir := w.mkdir("wal")
			reference := w.start("pg_receivewal", "-h", s.socket, "-D", dir, "--synchronous", "--no-loop")
			s.becomes("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'", "2")
			s.sql("INSERT INTO t SELECT generate_series(1, 100000)")
			s.nextSegment()
			s = s.standby().replace(s, 0)
			receiver.stop()
			reference.wait()
			s.receive()
			reference = w.start("pg_receivewal", "-h", s.socket, "-D", dir, "--synchronous", "--no-loop")
			s.insert(1)
			s.nextSegment()
			s.becomes("SELECT count(*) FROM pg_stat_replication WHERE flush_lsn = pg_current_wal_flush_lsn()", "2")
			s.stop() // waits until both have all WAL
			reference.wait()

			files, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.GreaterOrEqual(t, len(files), 5)
			prefetch := w.path("prefetch")
			for _, file := range files {
				out := w.path("out")
				w.wpd("pg", "fetch", "db", strings.TrimSuffix(file.Name(), ".partial"), out, "--prefetch-dir", prefetch)
				want, err := os.ReadFile(filepath.Join(dir, file.Name()))
				require.NoError(t, err)
				got, err := os.ReadFile(out)
				require.NoError(t, err)
				require.True(t, bytes.Equal(want, got), "%s differs", file.Name())
				require.NoError(t, os.Remove(out))
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.sql("CREATE ROLE plain LOGIN")
	w.pg("receive", "--dsn", "user=plain host="+s.socket).fails(9, "REPLICATION")

	s.sql("CREATE ROLE guarded LOGIN REPLICATION PASSWORD 'open-sesame'")
	hba := "local replication guarded scram-sha-256\nlocal replication all trust\nlocal all all trust\n"
	require.NoError(t, os.WriteFile(filepath.Join(s.data, "pg_hba.conf"), []byte(hba), 0o600))
	s.set("autovacuum", "off")
	wrong := w.pg("receive", "--dsn", "user=guarded password=hunter2 host="+s.socket)
	wrong.fails(9, "password authentication failed")
	require.NotContains(t, wrong.stderr.String(), "hunter2")

	w.run("/bin/sh", "-c", "umask 077; echo '*:*:*:guarded:open-sesame' > .pgpass")
	receiver := w.pg("receive", "--dsn", "user=guarded target_session_attrs=primary host="+s.socket, "--metrics-listen", "127.0.0.1:0")
	receiver.says("commits do not wait for wpd")
	require.Contains(t, w.wpd("pg", "status", "db", "--dsn", s.dsn()), "do not wait for wpd: synchronous_standby_names")
	w.pg("restore", "--to", w.path("data")).fails(3, "has no backup")
	w.until("the metrics show the receiver", func() bool {
		response, err := http.Get(regexp.MustCompile(`http://\S+`).FindString(receiver.stderr.String()))
		require.NoError(t, err)
		defer response.Body.Close() //nolint:errcheck // only read
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return strings.Contains(string(text), `wpd_pg_streaming{database="db"} 1`)
	})
}

func TestInterruptedBackup(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	good := w.status().Backups[0].ID
	backups := func() int { return strings.Count(w.wpd("log", "list"), "db/base/") }
	s.insert(1)
	receiver.stop() // without it, no backup can finish

	const locks = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'wpdbackup_db'"
	unfinished := func() *process {
		s.becomes(locks, "0")
		p := w.pg("backup", "--dsn", s.dsn())
		w.until("the backup has a log", func() bool { return backups() == 2 })
		return p
	}
	p := unfinished()
	w.pg("backup", "--dsn", s.dsn()).fails(4, "another backup")
	require.NoError(t, p.cmd.Process.Signal(os.Interrupt))
	p.fails(130, "interrupted")
	require.Equal(t, 1, backups())

	unfinished().kill()
	require.Equal(t, 2, backups())
	require.Len(t, w.status().Backups, 1)
	require.Contains(t, w.wpd("pg", "restore", "db", "--to", w.path("data")), good)

	s.receive()
	s.becomes(locks, "0")
	b := s.backup()
	require.Less(t, b.Stored, b.Bytes/2, "it is compressed")
	require.Equal(t, 2, backups())
	require.Len(t, w.status().Backups, 2)
}

// The restore_command must work from another directory, with odd paths and a token that may only read.
func TestTokensAndOddPaths(t *testing.T) {
	w := newWorld(t)
	w.run("/bin/sh", "-c", "umask 077; echo 0123456789abcdefghij > root.token")
	w.env = append(w.env, "WPD_TOKEN_FILE=root.token")
	w.startNodes(1, "--root-token-file", "root.token")
	token := func(file, grant string) string {
		secret := w.wpd("token", "create", filepath.Base(w.path("token")), "--allow", grant)
		w.run("/bin/sh", "-c", `umask 077; printf %s "$0" > "$1"`, secret, file)
		return file
	}
	writer, reader := token("writer", "create,append,read:db/*"), token(`it's 100%f \ $HOME`, "read:db/*")
	s := w.initdb(1)
	w.pg("receive", "--dsn", s.dsn(), "--token-file", reader).fails(9, "not allowed")
	s.receive("--token-file", writer)
	w.wpd("pg", "backup", "db", "--dsn", s.dsn(), "--token-file", writer)
	s.insert(1)
	w.pg("restore", "--to", w.path("data"), "--failover", "--token-file", reader).fails(9, "not allowed")
	s.insert(2)
	w.restores("1 2", "--token-file", reader)
}

// The bucket and wpd's own backup of it are enough, also after wpd cluster recover.
func TestRecoveredCluster(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	old.insert(1)
	s := w.open(w.restore("--failover"))
	receiver.kill()
	receiver = s.receive()
	s.insert(2)
	copied := w.mkdir("copy")
	w.wpd("gc", "run", "--wait")
	w.wpd("backup", "--to", copied)
	w.restores("1 2", "--bucket", "file://"+copied)

	w.nodes[0].stop()
	require.NoError(t, os.RemoveAll(filepath.Join(w.dir, "n1")))
	w.wpd("cluster", "recover", "--bucket", w.bucket, "--data-dir", filepath.Join(w.dir, "n1"), "--yes")
	w.restart(w.nodes[0])
	s.insert(3)
	require.True(t, receiver.running())
	w.pg("receive", "--dsn", old.dsn()).fails(4, "is fenced")
	w.restores("1 2 3")
}

func TestEncryption(t *testing.T) {
	w := newWorld(t)
	w.wpd("key", "generate", "master.key")
	keys := []string{"--key-store", "keys", "--master-key-file", "master.key"}
	s := w.startNodes(1, "--key-store", "file://"+w.dir+"/keys", "--master-key-file", "master.key").initdb(1)
	receiver := s.receive("--encrypt")
	s.backup()
	s.insert(1)
	s = w.open(w.restore("--failover"))
	receiver.kill()
	receiver = s.receive() // the new timeline is encrypted without the flag
	s.insert(2)
	for _, log := range []string{"db/control", "db/wal/1", "db/wal/2", "db/base/" + w.status().Backups[0].ID} {
		require.Contains(t, w.wpd("log", "show", log, "-o", "json"), `"encrypted":true`, log)
	}
	w.start(w.program, "pg", "receive", "plain", "--dsn", s.dsn()+" application_name=other").says("msg=streaming")
	require.Contains(t, w.wpd("log", "show", "plain/wal/2", "-o", "json"), `"encrypted":false`)
	w.start(w.program, "pg", "receive", "plain", "--dsn", s.dsn(), "--encrypt").fails(4, "without encryption")

	receiver.stop()
	w.nodes[0].stop()
	w.pg("fetch", "00000009.history", w.path("out"), "--bucket", w.bucket).fails(200, "key")
	w.restores("1 2", append(keys, "--bucket", w.bucket)...)
}

func TestStandbyTakesOver(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	s := w.launch(w.restore("--standby"))
	s.says("ready to accept read-only connections")
	old.insert(1)
	old.kill()
	receiver.stop()
	require.Equal(t, "t", s.sql("SELECT pg_promote()"))
	s.has("1")
	w.pg("receive", "--dsn", s.dsn()).fails(4, "is a copy")

	s.sql("ALTER SYSTEM RESET wpd.restored")
	s.sql("SELECT pg_reload_conf()")
	s.becomes("SELECT coalesce(current_setting('wpd.restored', true), '')", "")
	s.receive()
	s.insert(2)
	w.restores("1 2")
}

// The manual's first example runs as it is printed, but with its sockets in the test's directory.
func TestManual(t *testing.T) {
	w := newWorld(t).startNodes(1)
	manual, err := os.ReadFile("../../../../docs/postgres/README.md")
	require.NoError(t, err)
	_, script, _ := strings.Cut(string(manual), "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	script = strings.NewReplacer("/tmp", w.dir, "' start", " -h \"\"' start").Replace(script)
	const prelude = `unset PGUSER; PATH=$PATH:$0
trap 'kill $!; for d in primary trial; do pg_ctl -D $d -m immediate stop; done' EXIT
`
	require.Regexp(t, `(?s)restorable +from .* 42\n\(1 row\)`, w.run("/bin/sh", "-ec", prelude+script, filepath.Dir(w.program)))
}
