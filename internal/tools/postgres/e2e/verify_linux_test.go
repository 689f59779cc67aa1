package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func (w *world) verify(code int, args ...string) (v postgres.Verified) {
	w.Helper()
	p := w.pg("verify", append(args, "-o", "json")...)
	require.Equal(w, code, p.wait(), p.stdout.String()+p.stderr.String())
	require.NoError(w, json.Unmarshal([]byte(p.stdout.String()), &v))
	return v
}

func TestVerifyWholeDatabase(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	increments := s.summarize()
	receiver := s.receive()
	w.verify(3)
	first := s.backup()
	s.sql("SELECT pg_logical_emit_message(true, 'longer than a segment', repeat('x', 3000000))")
	s = s.standby().replace(s, 1)
	receiver.stop()
	s.receive()
	s.tablespace("fast")
	w.run("/bin/touch", filepath.Join(s.data, "not UTF-8: \xff"))
	last := s.backup()
	if increments {
		last = s.increment()
	}
	s.insert(2)

	stored := w.status().Restorable[0].To
	v := w.verify(0)
	require.Len(t, v.Restorable, 1)
	require.Equal(t, first.End, v.Restorable[0].From)
	require.GreaterOrEqual(t, v.Restorable[0].To, stored)
	require.False(t, v.Restorable[0].Gap)
	require.Greater(t, v.WALBytes, int64(3000000))

	w.wpd("pg", "expire", "db", "--keep", "1")
	require.Greater(t, w.verify(0).Restorable[0].From, first.End)
	require.Regexp(t, last.ID+": whole\n(?s).*restorable +from", w.wpd("pg", "verify", "db", "--bucket", w.bucket))
}

func TestVerifyFindsDamage(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	s.insert(1)

	// The server's disk damages a record before the receiver gets it, so wpd's own checksums are right.
	receiver.stop()
	s.sql("SELECT pg_switch_wal()")
	s.locally("SELECT pg_logical_emit_message(true, 'test', 'the record to damage')")
	file := filepath.Join(s.data, "pg_wal", s.sql("SELECT pg_walfile_name(pg_current_wal_lsn())"))
	for range 20 { // until the server no longer has that page in memory
		s.locally("SELECT pg_logical_emit_message(true, 'test', repeat('x', 100000))")
	}
	w.flipByte(file, int64(strings.Index(w.readFile(file), "the record to damage")))
	s.receive()
	s.insert(2)
	require.False(t, w.status().Restorable[0].Gap)

	v := w.verify(7)
	require.Len(t, v.Problems, 1)
	require.Contains(t, v.Problems[0].Problem, "has a wrong checksum")
	require.Len(t, v.Restorable, 1)
	require.True(t, v.Restorable[0].Gap)
	require.Equal(t, v.Problems[0].At, v.Restorable[0].To)
	w.refusesRestore(7, "has a wrong checksum", "--failover")
	require.False(t, w.status().Fenced)
	w.restores("1", "--accept-gap")
	w.restores("", "--target-immediate")

	b := s.backup()
	v = w.verify(7)
	require.Len(t, v.Restorable, 2)
	require.Equal(t, b.End, v.Restorable[1].From)
	require.False(t, v.Restorable[1].Gap)
	w.wpd("pg", "expire", "db", "--keep", "1")
	w.verify(0)

	damaged := s.damagedBackup()
	w.verify(7, "--bucket", w.bucket)
	v = w.verify(7)
	require.Empty(t, v.Problems)
	require.Equal(t, []string{b.ID, damaged.ID}, []string{v.Backups[0].ID, v.Backups[1].ID})
	require.Empty(t, v.Backups[0].Problem)
	require.Contains(t, v.Backups[1].Problem, "is not whole")
	require.Equal(t, b.End, v.Restorable[0].From)
}

func TestVerifyAcceptedGap(t *testing.T) {
	w := newWorld(t)
	s, receiver := protected(w)
	receiver.stop()
	s.becomes("SELECT count(*) FROM pg_replication_slots WHERE active", "0")
	s.sql("SELECT pg_drop_replication_slot('wpd_db')")
	for range 3 {
		s.sql("SELECT pg_switch_wal()")
		s.sql("CHECKPOINT")
	}
	s.receive("--accept-gap")
	s.insert(1)
	w.pg("verify").fails(7, "has no backup after the gap")
	s.backup()
	v := w.verify(0)
	require.Len(t, v.AcceptedGaps, 1)
	require.Len(t, v.Restorable, 2)
}
