package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// endAtBoundary stops the receiver once the stored WAL ends with a segment, and returns that position.
func (s *server) endAtBoundary(receiver *process) string {
	for {
		s.sql("SELECT pg_switch_wal()")
		s.becomes("SELECT restart_lsn = pg_current_wal_lsn() FROM pg_replication_slots WHERE slot_name = 'wpd_db'", "t")
		receiver.stop()
		status := s.w.status()
		if end := status.Timelines[len(status.Timelines)-1].To; uint64(end)%uint64(status.SegmentSize) == 0 {
			s.becomes("SELECT count(*) FROM pg_replication_slots WHERE active", "0")
			return end.String()
		}
		receiver = s.receive() // the server has written a record of its own
	}
}

// snapshot stops the server, and returns a copy of its directory.
func (s *server) snapshot() string {
	s.stop()
	data := s.w.path("data")
	s.w.run("/bin/cp", "-a", s.data, data)
	return data
}

// locally runs statements whose commit waits for no standby.
func (s *server) locally(statements string) { s.sql("SET synchronous_commit = local; " + statements) }

// writeUpTo ends segments until the server's WAL has reached a position.
func (s *server) writeUpTo(position string) {
	for s.sql(fmt.Sprintf("SELECT pg_current_wal_lsn() < '%s'", position)) == "t" {
		s.locally("INSERT INTO t VALUES (-1)")
		s.sql("SELECT pg_switch_wal()")
	}
}

// removeWALBefore makes the server remove the segment that ends at a position, and keep the next.
func (s *server) removeWALBefore(position string) {
	s.sql("CHECKPOINT")
	s.sql("CHECKPOINT")
	const has = "SELECT count(*) FROM pg_ls_waldir() WHERE substr(name, 9) = substr(pg_walfile_name('%s'::pg_lsn + %d), 9)"
	require.Equal(s.w, "0", s.sql(fmt.Sprintf(has, position, -1)))
	require.NotEqual(s.w, "0", s.sql(fmt.Sprintf(has, position, 1)))
}

const otherWAL = "is not the WAL that database db has stored"

func TestRollbackAtSegmentBoundary(t *testing.T) {
	for name, prepare := range map[string]func(s *server, end string) *server{
		"with its slot": func(s *server, end string) *server {
			s.writeUpTo(end)
			return s
		},
		"without slot or WAL": func(s *server, end string) *server {
			s.sql("SELECT pg_drop_replication_slot('wpd_db')")
			s.writeUpTo(end)
			s.removeWALBefore(end)
			return s
		},
		"promoted at the boundary": func(s *server, end string) *server {
			s.set("wal_keep_size", "64MB")
			s.writeUpTo(end)
			s.kill()
			s.w.run("/bin/touch", filepath.Join(s.data, "standby.signal"))
			s = s.w.launch(s.data)
			s.says("ready to accept read-only connections")
			require.Equal(s.w, "t", s.sql("SELECT pg_promote()"))
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s, receiver := protected(w)
			snapshot := s.snapshot()
			receiver.stop()
			s = w.open(s.data)
			receiver = s.receive()
			s.nextSegment()
			s.insert(1)
			end := s.endAtBoundary(receiver)

			back := w.open(snapshot)
			w.pg("receive", "--dsn", back.dsn()).fails(4, otherWAL)
			back = prepare(back, end)
			back.locally("INSERT INTO t SELECT generate_series(2, 2000)")
			late := w.start("psql", "-h", back.socket, "-c", "INSERT INTO t VALUES (99)")
			for range 2 { // as systemd would
				w.pg("receive", "--dsn", back.dsn()).fails(4, otherWAL)
			}
			back.becomes("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", "1")
			require.True(t, late.running())
			timelines := w.status().Timelines
			require.Len(t, timelines, 1)
			require.Equal(t, end, timelines[0].To.String())

			// The original was not fenced.
			s.receive()
			s.insert(2)
			w.restores("1 2")
		})
	}
}

// The server that did write the stored WAL goes on, also when it has nothing left to compare.
func TestResumeAtSegmentBoundary(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s.insert(1)
	s.removeWALBefore(s.endAtBoundary(receiver))
	receiver = s.receive()
	s.insert(2)

	end := s.endAtBoundary(receiver)
	s.sql("SELECT pg_drop_replication_slot('wpd_db')")
	s.removeWALBefore(end)
	receiver = s.receive()
	s.insert(3)

	standby := s.standby()
	s.insert(4)
	end = s.endAtBoundary(receiver)
	standby.becomes(fmt.Sprintf("SELECT pg_last_wal_replay_lsn() >= '%s'", end), "t")
	s.kill()
	require.Equal(t, "t", standby.sql("SELECT pg_promote()"))
	standby.removeWALBefore(end)
	standby.receive()
	standby.insert(5)
	w.restores("1 2 3 4 5")
}

// A crash takes the slot back to its last checkpoint, and can cut a record short. Neither is a rollback.
func TestResumeAfterCrash(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s.set("max_wal_size", "1GB") // or the load starts a checkpoint, which saves the slot
	s.sql("CHECKPOINT")
	s.insert(1)
	from := s.sql("SELECT pg_current_wal_lsn()")
	w.start("psql", "-h", s.socket, "-c", "SELECT count(pg_logical_emit_message(false, 'test', repeat('x', 3000000))) FROM generate_series(1, 15)")
	s.becomes(fmt.Sprintf("SELECT restart_lsn > '%s'::pg_lsn + 2000000 FROM pg_replication_slots WHERE slot_name = 'wpd_db'", from), "t")
	s.kill()
	receiver.stop()
	s = w.open(s.data)
	require.Equal(t, "t", s.sql(fmt.Sprintf("SELECT restart_lsn < '%s' FROM pg_replication_slots WHERE slot_name = 'wpd_db'", from)))
	s.receive()
	s.insert(2)
	w.verify(0)
	w.restores("1 2")
}

func TestTwoDatabasesOnOneServer(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	second := func(options string) *process {
		return w.start(w.program, "pg", "receive", "second", "--dsn", s.dsn()+options)
	}
	const taken = "the standby name wpd belongs to the receiver of another database"
	second("").fails(4, taken)
	require.NotContains(t, w.wpd("log", "list"), "second/")
	require.Equal(t, "0", s.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'wpd_second'"))

	other := second(" application_name=other")
	other.says("msg=streaming")
	status := w.status("--dsn", s.dsn()).Server
	require.True(t, status.Synchronous && status.Receiving, status)
	require.Regexp(t, "do not wait for wpd: "+taken, w.wpd("pg", "status", "second", "--dsn", s.dsn()))
	require.Regexp(t, "(?s)does not name other.* connected as the standby other", w.wpd("pg", "status", "second", "--dsn", s.dsn()+" application_name=other"))

	// Another program can use the name too.
	foreign := w.mkdir("wal")
	s.sql("SELECT pg_create_physical_replication_slot('foreign', true)")
	program := w.start("pg_receivewal", "-d", s.dsn()+" application_name=WPD", "-D", foreign, "-S", "foreign")
	s.becomes("SELECT active FROM pg_replication_slots WHERE slot_name = 'foreign'", "t")
	require.Contains(t, w.status("--dsn", s.dsn()).Server.Problem, "foreign and wpd_db share the name wpd")
	program.stop()

	// The refusal outlasts the first receiver, so the fenced primary acknowledges nothing.
	w.restore("--failover")
	late := w.start("psql", "-h", s.socket, "-c", "INSERT INTO t VALUES (99)")
	receiver.fails(4, "is fenced")
	refused := second("")
	refused.fails(4, taken)
	s.becomes("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", "1")
	require.True(t, late.running())

	other.stop()
	s.sql(regexp.MustCompile(`SELECT pg_drop_replication_slot\(.*\)`).FindString(refused.stderr.String()))
	second(" application_name=wpd").says("msg=streaming")
}

func TestFewSlots(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.sql("ALTER SYSTEM SET max_replication_slots = 2")
	s.stop()
	s = w.open(s.data)
	s.receive().says("no slots to spare")
	s.insert(1)
}

func TestIdleSlotIsReplaced(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	if s.sql("SELECT count(*) FROM pg_settings WHERE name = 'idle_replication_slot_timeout'") == "0" {
		t.Skip("needs PostgreSQL 18")
	}
	s.set("idle_replication_slot_timeout", "1s")
	invalidate := func() {
		receiver.stop()
		w.until("the slot is invalidated", func() bool {
			s.sql("CHECKPOINT")
			return s.sql("SELECT invalidation_reason FROM pg_replication_slots WHERE slot_name = 'wpd_db'") == "idle_timeout"
		})
	}
	s.insert(1)
	invalidate()
	receiver = s.receive()
	s.insert(2)
	w.restores("1 2")

	invalidate()
	for range 3 {
		s.sql("SELECT pg_switch_wal()")
		s.sql("CHECKPOINT")
	}
	receiver = s.receive("--accept-gap")
	receiver.says("accepting a gap")
	s.backup()
	s.insert(3)
	w.restores("1 2 3")
}

func (w *world) freePort() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(w, err)
	defer func() { require.NoError(w, l.Close()) }()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func TestConnectionStrings(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.sql("ALTER ROLE wpd PASSWORD 'p@ss'")
	standby := s.standby()
	w.pg("receive", "--dsn", s.dsn()+" no_such_option=1").fails(2, "no_such_option")
	receiver := w.pg("receive", "--dsn", "user=wpd target_session_attrs=read-write host="+standby.socket+","+s.socket)
	receiver.says("msg=streaming")
	require.Equal(t, "t", s.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'wpd_db'"))
	for attrs, wantStandby := range map[string]bool{"any": false, "primary": false, "read-only": true, "standby": true, "prefer-standby": true} {
		problem := w.status("--dsn", "user=wpd target_session_attrs="+attrs+" host="+s.socket+","+standby.socket).Server.Problem
		require.Equal(t, wantStandby, problem == "the server is a standby", attrs)
	}
	require.NotNil(t, w.status("--dsn", s.dsn()+" target_session_attrs=prefer-standby").Server)
	receiver.stop()
	s.stop()

	port := w.freePort()
	w.configure(s.data, "listen_addresses = '127.0.0.1'\nport = "+port)
	require.NoError(t, os.WriteFile(filepath.Join(s.data, "pg_hba.conf"), []byte("host replication wpd 127.0.0.1/32 scram-sha-256\n"), 0o600))
	w.open(s.data)
	w.run("/bin/sh", "-c", "umask 077; echo 'db1:"+port+":replication:wpd:p@ss' > .pgpass")
	options := "user=wpd host=db1 hostaddr=127.0.0.1 port=" + port + " keepalives=1 keepalives_idle=30 keepalives_interval=5 keepalives_count=3 gssencmode=disable"
	w.pg("receive", "--dsn", options).says("msg=streaming")
	w.wpd("pg", "backup", "db", "--dsn", options)
	require.Regexp(t, "not checked +whether a database or a role .*pg_hba.conf", w.wpd("pg", "status", "db", "--dsn", "postgres://wpd:p%40ss@127.0.0.1:"+port+"?keepalives=0"))
}

// shows waits until a receiver that was started with --metrics-listen has a value.
func (p *process) shows(metric string, value int) {
	p.w.Helper()
	p.says("serving metrics")
	line := fmt.Sprintf("%s{database=\"db\"} %d\n", metric, value)
	p.w.until("the metrics have "+line, func() bool {
		response, err := http.Get(regexp.MustCompile(`http://\S+`).FindString(p.stderr.String()))
		require.NoError(p.w, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(p.w, err)
		require.NoError(p.w, response.Body.Close())
		return strings.Contains(string(text), line)
	})
}

func TestCommitsThatDoNotWait(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	receiver := s.receive("--metrics-listen", "127.0.0.1:0")
	receiver.shows("wpd_pg_synchronous", 1)
	s.sql("CREATE ROLE app; ALTER ROLE app SET synchronous_commit = remote_write")
	status := w.status("--dsn", s.dsn()).Server
	require.True(t, status.Synchronous)
	require.Empty(t, status.Unchecked)

	s.sql(`ALTER ROLE app SET synchronous_commit = 'FALSE'; ALTER DATABASE template1 SET synchronous_commit = off;
		ALTER ROLE app IN DATABASE template1 SET synchronous_commit = local; ALTER ROLE ALL SET synchronous_commit = 0`)
	status = w.status("--dsn", s.dsn()).Server
	require.False(t, status.Synchronous)
	require.ElementsMatch(t, []string{
		"synchronous_commit is FALSE for role app", "synchronous_commit is off for database template1",
		"synchronous_commit is local for role app in database template1", "synchronous_commit is 0 for all roles",
	}, strings.Split(status.Problem, "; "))

	s.set("synchronous_standby_names", "")
	receiver.shows("wpd_pg_synchronous", 0)
	receiver.stop()
	s.becomes("SELECT count(*) FROM pg_replication_slots WHERE active", "0")
	require.False(t, w.status("--dsn", s.dsn()).Server.Receiving)
}

const otherPlace = "may take the place of another cluster's"

// The drill has all WAL that the original has confirmed.
func TestReceiverOfADrill(t *testing.T) {
	w, drill := newWorld(t), newWorld(t)
	s, receiver := protected(w)
	s.insert(1)
	w.until("the settings are stored", func() bool {
		return strings.Contains(w.wpd("log", "list"), "db/settings") && strings.Contains(w.wpd("read", "db/settings"), "origin")
	})
	receiver.stop()
	copied := w.mkdir("copy")
	w.wpd("backup", "--to", copied)
	drill.wpd("cluster", "recover", "--from", copied, "--bucket", drill.bucket, "--data-dir", filepath.Join(drill.dir, "n1"), "--yes")
	drill.startNodes(1)

	late := w.start("psql", "-h", s.socket, "-c", "INSERT INTO t VALUES (2)")
	s.becomes("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", "1")
	drill.pg("receive", "--dsn", s.dsn()).fails(4, otherPlace)
	drill.pg("receive", "--dsn", s.dsn(), "--slot", "drill").fails(4, otherPlace)
	beside := drill.pg("receive", "--dsn", s.dsn()+" application_name=drill", "--slot", "drill")
	beside.says("commits do not wait for wpd")
	beside.stop()
	drill.pg("receive", "--dsn", s.dsn()).fails(4, otherPlace)
	require.True(t, late.running())
	receiver = s.receive()
	require.Zero(t, late.wait())

	// The original is given up. The flag is needed only once.
	receiver.stop()
	for i, flags := range [][]string{{"--take-over"}, nil} {
		receiver = drill.pg("receive", append(flags, "--dsn", s.dsn())...)
		s.insert(3 + i)
		receiver.stop()
	}
}

func TestReceiverOfAnotherCluster(t *testing.T) {
	w, drill := newWorld(t), newWorld(t).startNodes(1)
	s, receiver := protected(w)
	foreign := drill.pg("receive", "--dsn", s.dsn())
	foreign.says("will not take over")
	receiver.stop()
	late := w.start("psql", "-h", s.socket, "-c", "INSERT INTO t VALUES (99)")
	s.becomes("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", "1")
	require.True(t, foreign.running())
	foreign.stop()
	require.NotContains(t, drill.wpd("log", "list"), "db/")

	drill.pg("receive", "--dsn", s.dsn()).fails(4, otherPlace)
	require.NotContains(t, drill.wpd("log", "list"), "db/")
	require.True(t, late.running())

	// If it is told to take over, the first cluster's status and receiver say what has happened.
	drill.pg("receive", "--dsn", s.dsn(), "--take-over")
	require.Zero(t, late.wait())
	s.insert(100)
	status := w.status("--dsn", s.dsn()).Server
	require.False(t, status.Synchronous || status.Receiving)
	require.Contains(t, status.Problem, "another cluster")
	w.pg("receive", "--dsn", s.dsn()).says("another cluster")
}

func TestFailoverWarnsOfOtherStandbys(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	s.set("synchronous_standby_names", "ANY 1 (wpd, other)")
	w.until("the settings are stored", func() bool {
		return strings.Contains(w.wpd("log", "list"), "db/settings") && strings.Contains(w.wpd("read", "db/settings"), "other)")
	})
	w.pg("restore", "--to", w.path("data"), "--failover").fails(0, "stop the old primary now")
}
