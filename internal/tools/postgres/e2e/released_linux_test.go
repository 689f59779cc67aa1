package e2e

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

// firstRelease is the first release with wpd pg. It records no proof, and takes the backup of a clone.
var firstRelease = compat.Releases()[2]

func TestBackupsOfTheFirstRelease(t *testing.T) {
	w := newWorld(t).startNodes(1)
	released := w.path("wpd")
	require.NoError(t, os.WriteFile(released, []byte(w.readFile(firstRelease.Binary(t))), 0o755))
	withRelease := func(f func()) {
		current := w.program
		defer func() { w.program = current }()
		w.program = released
		f()
	}
	s := w.initdb(1)
	var receiver *process
	var good, foreign postgres.Backup
	withRelease(func() {
		receiver = s.receive()
		s.backup()
		// The successor's backup has the recovery settings that the release leaves behind.
		s.insert(1)
		target := s.sql("SELECT pg_current_wal_lsn()")
		s.insert(2)
		s.insert(2)
		s = w.open(w.restore("--failover", "--target-lsn", target))
		receiver.kill()
		s.receive()
		s.sql("DELETE FROM t WHERE n = 2")
		good = s.backup()
		clone := s.clone()
		clone.insert(100)
		s.insert(3)
		for range 5 {
			s.nextSegment()
		}
		foreign = clone.backup()
	})
	require.Contains(t, w.status().Backups[2].Problem, "another server")
	require.Equal(t, []string{good.ID, foreign.ID}, w.expire("--keep", "1").Kept)
	w.refusesRestore(7, "another server", "--backup", foreign.ID)
	w.restores("1 3")

	// The release restores a plain backup of today, and refuses what it would misread.
	s.backup()
	var data string
	withRelease(func() {
		w.restores("1 3")
		data = w.restore()
	})
	// Once the program is upgraded, a directory that the release has restored stays off the original's paths.
	w.replaceInSettings(data, released, w.program)
	s.tablespace("fast")
	require.Contains(t, w.open(data).location("fast"), data)
	s.backup()
	withRelease(func() {
		w.refusesRestore(4, "a newer wpd")
		w.pg("expire", "--keep", "1").fails(4, "a newer wpd")
	})
}
