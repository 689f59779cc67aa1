package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/postgres"
)

// clone starts a copy of pg_basebackup as a primary. It has the original's identifier and timeline.
func (s *server) clone() *server {
	data := s.w.path("data")
	s.w.run("pg_basebackup", "-D", data, "-h", s.socket, "-c", "fast", "--no-sync")
	clone := s.w.open(data)
	clone.set("synchronous_standby_names", "")
	return clone
}

func (w *world) expire(args ...string) (r postgres.Expired) {
	w.Helper()
	w.json(&r, append([]string{"pg", "expire", "db"}, args...)...)
	return r
}

func TestBackupOfAClone(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	clone := s.clone()
	clone.insert(100)
	s.insert(1)
	const refusal = "is not the WAL that database db has stored"
	w.pg("backup", "--dsn", clone.dsn()).fails(4, refusal)

	// Now the clone has removed all WAL that is stored, so only the end of its backup can be compared.
	for range 3 {
		clone.nextSegment()
		clone.sql("CHECKPOINT")
	}
	p := w.pg("backup", "--dsn", clone.dsn())
	w.until("the backup has a log", func() bool { return strings.Count(w.wpd("log", "list"), "db/base/") == 2 })
	for range 8 {
		s.nextSegment()
	}
	p.fails(4, refusal)
	require.Len(t, w.status().Backups, 1)
	require.Equal(t, 1, strings.Count(w.wpd("log", "list"), "db/base/"))
	w.restores("1")
}

// sizesIn returns the sizes of the files below a directory.
func (w *world) sizesIn(dir string) map[string]int64 {
	all := map[string]int64{}
	require.NoError(w, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			all[path] = info.Size()
		} else if os.IsNotExist(err) { // a temporary file
			return nil
		}
		return err
	}))
	return all
}

func (w *world) flipByte(path string, offset int64) {
	content := []byte(w.readFile(path))
	content[offset] ^= 0xFF
	require.NoError(w, os.WriteFile(path, content, 0))
}

// damagedBackup takes a backup, and changes a byte in the middle of its largest object.
func (s *server) damagedBackup(args ...string) (b postgres.Backup) {
	w := s.w
	before := w.sizesIn(w.dir + "/objects")
	w.json(&b, append([]string{"pg", "backup", "db", "--dsn", s.dsn()}, args...)...)
	sizes := w.sizesIn(w.dir + "/objects")
	maps.DeleteFunc(sizes, func(path string, _ int64) bool { return before[path] > 0 })
	largest := slices.MaxFunc(slices.Collect(maps.Keys(sizes)), func(a, b string) int { return int(sizes[a] - sizes[b]) })
	w.nodes[0].stop() // it has the object in its cache
	w.flipByte(largest, sizes[largest]/2)
	w.restart(w.nodes[0])
	return b
}

func TestDamagedBackup(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.receive()
	first := s.damagedBackup()
	s.insert(1)
	w.refusesRestore(7, "is not whole", "--failover")
	require.False(t, w.status().Fenced)

	good := s.backup()
	s.insert(2)
	damaged := s.damagedBackup()
	s.insert(3)
	w.refusesRestore(7, "is not whole", "--backup", damaged.ID)
	var plan struct {
		postgres.Expired
		Logs []struct {
			Name           string
			Entries, Bytes uint64
		}
	}
	w.wpd("log", "hold", "db/base/"+first.ID, "audit")
	w.pg("expire", "--keep", "1", "--dry-run").fails(4, `hold "audit"`)
	w.wpd("log", "release", "db/base/"+first.ID, "audit")
	w.json(&plan, "pg", "expire", "db", "--keep", "1", "--dry-run")
	require.Len(t, w.status().Backups, 3)
	require.Contains(t, plan.Logs[0].Name, first.ID)
	require.Positive(t, plan.Logs[0].Bytes)
	expired := w.expire("--keep", "1")
	require.Equal(t, expired, plan.Expired)
	require.Equal(t, []string{good.ID, damaged.ID}, expired.Kept)
	require.Equal(t, []string{first.ID}, expired.Removed)
	require.Equal(t, []string{damaged.ID}, expired.Damaged)

	w.nodes[0].stop() // which uploads its journals
	w.restores("1 2 3", "--bucket", w.bucket)
	w.restart(w.nodes[0])
	data, r := w.restoreResult("--failover")
	require.Equal(t, good.ID, r.Backup.ID)
	require.Equal(t, []string{damaged.ID}, r.Damaged)
	w.open(data).has("1 2 3")
}

func TestExpireKeepsAWindow(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	first, second := w.status().Backups[0], s.backup()
	s.insert(1)
	start := time.Now()
	s.insert(2)
	require.Len(t, w.expire("--keep-for", "30d").Kept, 2)
	require.Len(t, w.expire("--keep-for", "30d", "--keep", "1").Kept, 2)
	require.Len(t, w.expire("--keep-for", "1ms", "--keep", "2").Kept, 2)
	// The window begins after the second backup, which it therefore needs.
	require.Equal(t, []string{first.ID}, w.expire("--keep-for", time.Since(start).String()).Removed)
	require.Equal(t, []string{second.ID}, w.expire("--keep-for", "1ms").Kept)
	w.restores("1", "--target-time", start.Format(time.RFC3339Nano))
}

func TestBadPages(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	s.sql("CREATE TABLE rotten AS SELECT 42 AS n")
	receiver := s.receive()
	clean := s.backup()
	file := s.sql("SELECT pg_relation_filepath('rotten')")
	s.stop()
	receiver.stop()
	w.flipByte(filepath.Join(s.data, file), 4000)
	s = w.open(s.data)
	s.receive()
	w.pg("backup", "--dsn", s.dsn()).fails(7, "--accept-bad-pages")
	require.Len(t, w.status().Backups, 1)

	require.Contains(t, w.wpd("pg", "backup", "db", "--dsn", s.dsn(), "--accept-bad-pages"), file)
	require.Contains(t, w.wpd("pg", "backups", "db"), "wrong checksums")
	s.insert(1)
	data := w.path("data")
	w.pg("restore", "--to", data).fails(0, file)
	w.open(data).has("1")
	require.Empty(t, w.expire("--keep", "1").Removed)
	require.Equal(t, "42", w.open(w.restore("--backup", clean.ID)).sql("TABLE rotten"))
}

// tablespace creates a tablespace with a table of the same name, and returns its directory.
func (s *server) tablespace(name string) string {
	dir := s.w.mkdir("space")
	s.sql(fmt.Sprintf("CREATE TABLESPACE %s LOCATION '%s'", name, dir))
	s.sql(fmt.Sprintf("CREATE TABLE %s TABLESPACE %[1]s AS SELECT 42 AS n", name))
	return dir
}

func (s *server) location(tablespace string) string {
	return s.sql(fmt.Sprintf("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = '%s'", tablespace))
}

func TestTablespaces(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	receiver := s.receive()
	early := s.tablespace("early")
	s.backup()
	mapEarly := func() string { return "--tablespace-map=" + early + "=" + w.path("new\\=space") }
	w.refusesRestore(4, "--tablespace-map "+early, "--failover")
	w.refusesRestore(4, "is not empty", "--tablespace-map", early+"="+early)
	require.False(t, w.status().Fenced)
	data := w.restore(mapEarly())
	w.verifyBackup(data)
	follower := w.launch(w.restore("--standby", mapEarly()))
	follower.says("ready to accept read-only connections")

	s.sql("SELECT pg_create_restore_point('before')")
	late, mapped := s.tablespace("late"), s.tablespace("mapped")
	s.insert(1)
	s.sql("CHECKPOINT")
	files := func() []map[string]int64 {
		return []map[string]int64{w.sizesIn(early), w.sizesIn(late), w.sizesIn(mapped)}
	}
	before, elsewhere := files(), w.path("space")
	trial := w.open(w.restore(mapEarly(), "--tablespace-map", mapped+"="+elsewhere))
	require.Equal(t, elsewhere, trial.location("mapped"))
	require.Contains(t, trial.location("late"), trial.data)
	const all = "SELECT sum(n) FROM (TABLE early UNION ALL TABLE late UNION ALL TABLE mapped) x"
	require.Equal(t, "126", trial.sql(all))
	trial.sql("DROP TABLE early, late, mapped")
	trial.sql("CHECKPOINT")
	trial.kill()
	follower.becomes(rowsQuery, "1")
	require.Equal(t, "126", follower.sql(all))
	require.Contains(t, follower.location("late"), follower.data)
	follower.kill()
	require.Equal(t, before, files())

	// A recovery that stops early keeps no link to a later tablespace.
	stopped := w.open(w.restore(mapEarly(), "--target-name", "before"))
	require.Len(t, strings.Fields(w.run("/bin/ls", stopped.data+"/pg_tblspc")), 1)
	stopped.kill()

	// A successor takes the original's directories that are free.
	s.kill()
	receiver.kill()
	require.NoError(t, os.RemoveAll(early))
	require.NoError(t, os.RemoveAll(mapped))
	s = w.open(w.restore("--failover"))
	require.Equal(t, []string{early, mapped}, []string{s.location("early"), s.location("mapped")})
	require.Contains(t, s.location("late"), s.data)
	require.Equal(t, before[1], w.sizesIn(late))
	s.receive()
	s.backup()
	s.insert(2)
	trial = w.open(w.restore(mapEarly(), "--tablespace-map", mapped+"="+w.path("space")))
	require.Equal(t, "126", trial.sql(all))
	require.Contains(t, trial.location("late"), trial.data)
}

// summarize turns on what incremental backups need, and reports whether the server has it.
func (s *server) summarize() bool {
	if number(s.w.T, s.sql("SHOW server_version_num")) < 170000 {
		return false
	}
	s.set("summarize_wal", "on")
	return true
}

func (s *server) increment() (b postgres.Backup) {
	s.w.Helper()
	s.w.json(&b, "pg", "backup", "db", "--dsn", s.dsn(), "--incremental")
	return b
}

func TestIncrementalBackups(t *testing.T) {
	w := newWorld(t).startNodes(1)
	s := w.initdb(1)
	receiver := s.receive()
	refused := w.pg("backup", "--dsn", s.dsn(), "--incremental")
	refused.fails(2, "an incremental backup needs")
	if !s.summarize() {
		refused.fails(2, "17 or newer")
		return
	}
	s.sql("CREATE TABLE big AS SELECT n, md5(n::text) AS text FROM generate_series(1, 50000) n; CREATE TABLE gone AS TABLE big")
	kept, dropped := s.tablespace("kept"), s.tablespace("dropped")
	s.sql("INSERT INTO kept SELECT generate_series(1, 20000)")
	expired := s.increment()
	require.Empty(t, expired.Parent, "there is nothing to build on")
	full := s.backup()

	gone := s.sql("SELECT pg_relation_filepath('gone')")
	s.sql("UPDATE big SET text = 'changed' WHERE n % 5000 = 0; DELETE FROM big WHERE n > 40000; UPDATE kept SET n = 0 WHERE n = 7; DROP TABLE gone, dropped")
	s.sql("VACUUM big") // shortens the file
	s.sql("DROP TABLESPACE dropped")
	s.sql("CREATE DATABASE more")
	first := s.increment()
	require.Equal(t, full.ID, first.Parent)
	s.sql("INSERT INTO big SELECT n, 'new' FROM generate_series(1, 3000) n")
	added := s.tablespace("added")
	second := s.increment()
	require.Equal(t, first.ID, second.Parent)
	require.Less(t, second.Bytes, full.Bytes/4)
	s.insert(1)

	require.Equal(t, []string{expired.ID}, w.expire("--keep", "1").Removed)
	const digest = "SELECT md5(string_agg(x::text, '' ORDER BY x::text)) FROM (TABLE big UNION ALL SELECT n, '' FROM kept UNION ALL SELECT n, '' FROM added) x"
	want := s.sql(digest)
	s.kill()
	receiver.kill()
	for _, dir := range []string{kept, added} {
		require.NoError(t, os.RemoveAll(dir))
	}
	data, r := w.restoreResult("--failover")
	require.Equal(t, second.ID, r.Backup.ID)
	require.NoFileExists(t, filepath.Join(data, gone))
	require.Empty(t, w.sizesIn(dropped))
	w.verifyBackup(data)
	s = w.open(data)
	require.Equal(t, want, s.sql(digest))

	// The chain goes on across the failover.
	s.receive()
	s.sql("DELETE FROM big WHERE n = 1")
	require.Equal(t, second.ID, s.increment().Parent)
	trial := w.open(w.restore("--target-immediate", "--tablespace-map", kept+"="+w.path("space"), "--tablespace-map", added+"="+w.path("space")))
	require.Equal(t, s.sql(digest), trial.sql(digest))
	last := s.backup()
	require.Equal(t, []string{last.ID}, w.expire("--keep", "1").Kept)
}

func TestFigureIncrementalBackup(t *testing.T) {
	w := distantWorld(t, 1)
	s := w.initdb(16)
	if !s.summarize() {
		t.Skip("needs PostgreSQL 17")
	}
	s.fill()
	s.sql("VACUUM FREEZE") // or reading the table would change all its pages
	s.receive()
	full := s.backup()
	pages := number(t, s.sql("SELECT pg_relation_size('filled') / 8192"))
	changed := s.sql(fmt.Sprintf(`WITH d AS (DELETE FROM filled WHERE ctid = ANY (ARRAY(SELECT format('(%%s,1)', p)::tid FROM generate_series(0, %d, 100) p)) RETURNING 1)
		SELECT count(*) FROM d`, pages-1))
	require.Equal(t, (pages+99)/100, number(t, changed))
	b := s.increment()
	t.Logf("%s of %d pages changed; bytes of the increment ÷ the full backup: %.4f (%d against %d), stored: %.4f (%d against %d)", changed, pages,
		float64(b.Bytes)/float64(full.Bytes), b.Bytes, full.Bytes, float64(b.Stored)/float64(full.Stored), b.Stored, full.Stored)
	require.LessOrEqual(t, max(float64(b.Bytes)/float64(full.Bytes), float64(b.Stored)/float64(full.Stored)), 0.1)
	const count = "SELECT count(*) FROM filled"
	require.Equal(t, s.sql(count), w.open(w.restore("--target-immediate")).sql(count))
}

// The standby's WAL lacks the tablespace's path, and still continues the stored WAL.
func TestStandbyWithANewTablespaceTakesOver(t *testing.T) {
	w := newWorld(t)
	old, receiver := protected(w)
	s := w.launch(w.restore("--standby"))
	s.says("ready to accept read-only connections")
	old.tablespace("late")
	old.insert(1)
	old.kill()
	receiver.stop()
	require.Equal(t, "t", s.sql("SELECT pg_promote()"))
	s.sql("ALTER SYSTEM RESET wpd.restored")
	s.sql("SELECT pg_reload_conf()")
	s.becomes("SELECT coalesce(current_setting('wpd.restored', true), '')", "")
	s.receive()
	s.sql("UPDATE late SET n = 43")
	require.Equal(t, "43", w.open(w.restore()).sql("TABLE late"))
}

// The server only warns of a symbolic link, and sends a backup without what it points to.
func TestBackupOfLinkedData(t *testing.T) {
	w := newWorld(t)
	s, _ := protected(w)
	link := func(name string) {
		from, to := filepath.Join(s.data, name), w.path("moved")
		w.run("/bin/mv", from, to)
		w.run("/bin/ln", "-s", to, from)
	}
	link("pg_ident.conf")
	w.pg("backup", "--dsn", s.dsn()).fails(0, "pg_ident.conf")
	before := w.status().Backups
	link("base/4") // template0, which nothing writes to
	w.pg("backup", "--dsn", s.dsn()).fails(7, "leaves a part of its data out")
	require.Equal(t, before, w.status().Backups)
}
