package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// reopen stops the server, and starts it with more configuration.
func (s *server) reopen(lines string) *server {
	s.stop()
	s.w.configure(s.data, lines)
	return s.w.open(s.data)
}

func (s *server) now() string { return s.sql("SELECT to_json(clock_timestamp()) #>> '{}'") }

func TestCopyLeavesSubscriptionsAlone(t *testing.T) {
	w := newWorld(t).startNodes(1)
	publisher := w.initdb(1).reopen("wal_level = logical")
	publisher.sql("CREATE PUBLICATION p FOR TABLE t")
	s := w.initdb(1)
	receiver := s.receive()
	s.sql(fmt.Sprintf("CREATE SUBSCRIPTION s CONNECTION 'user=postgres host=%s' PUBLICATION p WITH (copy_data = false)", publisher.socket))
	s.backup()
	s.stop()
	receiver.stop()
	publisher.insert(1)

	copied := w.open(w.restore())
	require.Equal(t, "0", copied.sql("SHOW max_logical_replication_workers"))
	successor := w.open(w.restore("--failover", "--synchronous-standby-names", ""))
	successor.becomes(rowsQuery, "1")
	copied.has("")
}

func TestSettingsChangedAfterTheBackup(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s = s.reopen("max_connections = 150\nmax_prepared_transactions = 2")
	receiver.stop()
	receiver = s.receive()
	s.insert(1)
	w.restores("1")

	receiver.stop()
	s.becomes("SELECT count(*) FROM pg_replication_slots WHERE active", "0")
	s.sql("SELECT pg_drop_replication_slot('wpd_db')")
	s = s.reopen("wal_level = minimal\nmax_wal_senders = 0\nwal_keep_size = 64MB").reopen("wal_level = replica\nmax_wal_senders = 10")
	s.receive()
	s.insert(2)
	require.Contains(t, w.verify(7).Problems[0].Problem, "wal_level = minimal")
	refused := w.pg("restore", "--to", w.path("data"), "--failover", "--accept-gap")
	refused.fails(7, "wal_level = minimal")
	require.False(t, w.status().Fenced)
	w.restores("1", "--target-lsn", regexp.MustCompile(`--target-lsn (\S+)`).FindStringSubmatch(refused.stderr.String())[1])

	s.backup()
	w.restores("1 2")
	w.expire("--keep", "1")
	w.verify(0)
}

func TestFailoverToAnEarlierPoint(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	old.insert(1)
	before := old.now()
	old.insert(2)
	old.backup()
	abandoned := old.now()
	old.insert(3)
	old.kill()
	receiver.kill()

	s := w.open(w.restore("--failover", "--target-time", before))
	require.Empty(t, w.expire("--keep", "1").Removed, "only the older backup leads to the successor")
	s.receive()
	s.insert(4)
	after := s.now()
	s.insert(5)

	w.refusesRestore(4, "add --target-timeline 1", "--target-time", abandoned)
	w.restores("1 2", "--target-time", abandoned, "--target-timeline", "1")
	w.restores("1", "--target-time", abandoned, "--target-timeline", "2")
	w.restores("1", "--target-time", before)
	w.restores("1 4", "--target-time", after)
}

func TestRestorePointsOfOneName(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	for n := 1; n <= 2; n++ {
		s.sql("SELECT pg_create_restore_point('deploy')")
		s.insert(n)
	}
	w.refusesRestore(4, "2 restore points since backup", "--target-name", "deploy")

	s.backup()
	before := s.now()
	s.insert(3)
	s.sql("SELECT pg_create_restore_point('deploy')")
	after := s.now()
	s.insert(4)
	data, r := w.restoreResult("--target-name", "deploy")
	w.open(data).has("1 2 3")
	require.Equal(t, "t", s.sql(fmt.Sprintf("SELECT '%s'::timestamptz BETWEEN '%s' AND '%s'", r.LastCommit.Format("2006-01-02 15:04:05.999999Z"), before, after)))
}

func TestIncrementAfterChecksumsWereEnabled(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	if !s.summarize() {
		t.Skip("needs PostgreSQL 17")
	}
	for _, change := range []string{"--disable", "--enable"} {
		s.stop()
		w.run("pg_checksums", change, "--no-sync", "-D", s.data)
		s = w.open(s.data)
		receiver := s.receive()
		s.insert(1)
		full := s.increment()
		require.Empty(t, full.Parent, change)
		require.Equal(t, full.ID, s.increment().Parent, change)
		receiver.stop()
	}
	w.restores("1 1")
}

func TestStatusOfARolledBackServer(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s.stop()
	receiver.stop()
	snapshot := w.path("data")
	w.run("/bin/cp", "-a", s.data, snapshot)
	s = w.open(s.data)
	s.receive()
	s.insert(1)
	require.True(t, w.status("--dsn", s.dsn()).Server.Receiving)

	back := w.open(snapshot)
	back.locally("INSERT INTO t SELECT generate_series(1, 100)")
	w.pg("status", "--dsn", back.dsn()).fails(4, "its disk was rolled back")
}
