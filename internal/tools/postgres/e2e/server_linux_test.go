package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/tools/postgres"
)

// server is a PostgreSQL that listens only on a socket in a directory of its own.
type server struct {
	*process
	data, socket string
}

// initdb makes a server with a role "wpd" that may only replicate. Its segments have this many MiB.
func (w *world) initdb(segmentMiB int) *server {
	data := w.path("data")
	w.run("initdb", "-D", data, "-U", "postgres", "--auth=trust", "--no-sync", "--data-checksums", fmt.Sprint("--wal-segsize=", segmentMiB))
	w.configure(data, "listen_addresses = ''\nshared_buffers = 32MB\ndynamic_shared_memory_type = mmap\nwal_retrieve_retry_interval = 200ms")
	s := w.open(data)
	s.sql("CREATE ROLE wpd LOGIN REPLICATION; CREATE TABLE t (n int)")
	return s
}

func (w *world) configure(data, lines string) {
	f, err := os.OpenFile(filepath.Join(data, "postgresql.conf"), os.O_WRONLY|os.O_APPEND, 0)
	require.NoError(w, err)
	_, err = fmt.Fprintln(f, lines)
	require.NoError(w, err)
	require.NoError(w, f.Close())
}

// launch starts a server, and does not wait for it.
func (w *world) launch(data string) *server {
	s := &server{data: data, socket: w.mkdir("socket")}
	s.process = w.start("postgres", "-D", data, "-k", s.socket)
	w.Cleanup(s.kill)
	return s
}

// open starts a server, and waits until it takes writes.
func (w *world) open(data string) *server {
	w.Helper()
	s := w.launch(data)
	s.says("database system is ready to accept connections")
	return s
}

// kill also frees the System V memory that a killed server leaves behind.
func (s *server) kill() {
	running := s.running()
	pidFile, _ := os.ReadFile(filepath.Join(s.data, "postmaster.pid")) // missing once it has shut down
	s.process.kill()
	if lines := strings.Split(string(pidFile), "\n"); running && len(lines) > 6 && len(strings.Fields(lines[6])) == 2 {
		_, _ = unix.SysvShmCtl(number(s.w.T, strings.Fields(lines[6])[1]), unix.IPC_RMID, nil) // it may be gone
	}
	if said := s.stderr.String(); running && s.w.Failed() {
		s.w.Logf("%s:\n%s", s.data, said[max(0, len(said)-2000):])
	}
}

func (s *server) dsn() string { return "user=wpd host=" + s.socket }

// sql runs statements in one transaction, and returns the first value of the last one.
func (s *server) sql(statements string) string {
	s.w.Helper()
	ctx := s.w.context()
	conn, err := pgconn.Connect(ctx, "user=postgres dbname=postgres port=5432 host="+s.socket)
	require.NoError(s.w, err)
	results, err := conn.Exec(ctx, statements).ReadAll()
	require.NoError(s.w, err, statements)
	require.NoError(s.w, conn.Close(ctx))
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		return string(rows[0][0])
	}
	return ""
}

func (s *server) becomes(query, want string) {
	s.w.Helper()
	s.w.until(query+" gives "+want, func() bool { return s.sql(query) == want })
}

func (s *server) set(name, value string) {
	s.sql(fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value))
	s.sql("SELECT pg_reload_conf()")
	s.becomes("SHOW "+name, value)
}

func (s *server) insert(n int) { s.w.Helper(); s.sql(fmt.Sprintf("INSERT INTO t VALUES (%d)", n)) }

const rowsQuery = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM t"

func (s *server) has(rows string) { s.w.Helper(); require.Equal(s.w, rows, s.sql(rowsQuery)) }

// nextSegment ends the current segment, and writes to the next.
func (s *server) nextSegment() {
	s.sql("SELECT pg_switch_wal()")
	s.sql("SELECT pg_logical_emit_message(true, 'test', 'next')")
}

// receive starts a receiver, and waits until the server's commits wait for it.
func (s *server) receive(args ...string) *process {
	s.w.Helper()
	p := s.w.pg("receive", append([]string{"--dsn", s.dsn()}, args...)...)
	p.says("msg=streaming")
	s.set("synchronous_standby_names", "wpd")
	s.w.until("the receiver is synchronous", func() bool {
		require.True(s.w, p.running(), p.stderr.String())
		return s.sql("SELECT sync_state FROM pg_stat_replication WHERE application_name = 'wpd' AND state = 'streaming'") == "sync"
	})
	// The checkpointer tells the other processes that commits must wait.
	s.sql("CHECKPOINT")
	return p
}

func (s *server) backup() (b postgres.Backup) {
	s.w.Helper()
	s.w.json(&b, "pg", "backup", "db", "--dsn", s.dsn())
	return b
}

// restore returns a new data directory.
func (w *world) restore(args ...string) string {
	w.Helper()
	data := w.path("data")
	w.wpd(append([]string{"pg", "restore", "db", "--to", data}, args...)...)
	return data
}

// restores checks the rows of a restored copy.
func (w *world) restores(rows string, args ...string) {
	w.Helper()
	s := w.open(w.restore(args...))
	s.has(rows)
	s.kill()
}

func (w *world) status(args ...string) (s postgres.Status) {
	w.Helper()
	w.json(&s, append([]string{"pg", "status", "db"}, args...)...)
	return s
}

// protected returns a world with one daemon, and a server with a receiver and a backup.
func protected(w *world, nodeFlags ...string) (*server, *process) {
	s := w.startNodes(1, nodeFlags...).initdb(1)
	receiver := s.receive()
	s.backup()
	return s, receiver
}
