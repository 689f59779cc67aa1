package compat_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// TestStoredPostgres requires the same bytes from the released backup and WAL as the release gave, and its JSON fields.
// A test of internal/tools/postgres/e2e starts PostgreSQL on them.
func TestStoredPostgres(t *testing.T) {
	t.Parallel()
	tested := 0
	for _, r := range compat.Releases() {
		dir := t.TempDir()
		if !r.UnpackPostgres(t, dir) {
			continue
		}
		tested++
		b, err := os.ReadFile(filepath.Join(dir, "digests.json"))
		require.NoError(t, err)
		var want postgresDigests
		require.NoError(t, json.Unmarshal(b, &want))
		s := servePostgres(t, dir)
		got := digestPostgres(t, s, want.WAL)
		require.Equal(t, want.WAL, got.WAL)
		require.Subset(t, got.Backup, want.Backup)

		o := &output{t: t, client: current(t)}
		o.ofPostgres(s, r.Level(t))
		lines := slices.DeleteFunc(released(t, r, "output.txt", nil), func(line string) bool { return !isOfPostgres(line) })
		require.NotEmpty(t, lines)
		checkLines(t, r, "output.txt", lines, o.fields)
	}
	require.NotZero(t, tested)
}

// isOfPostgres reports whether a line of output.txt is about wpd pg.
func isOfPostgres(line string) bool { return strings.HasPrefix(line, "pg ") }

func servePostgres(t *testing.T, dir string) server {
	return serve(t, compat.Data{Bucket: "file://" + filepath.ToSlash(filepath.Join(dir, "bucket")), DataDir: filepath.Join(dir, "node")})
}

// postgresDigests has the SHA-256 of each file, by name.
type postgresDigests struct{ Backup, WAL map[string]string }

// digestPostgres restores the database, and fetches the files of the WAL that are keys of wal.
func digestPostgres(t *testing.T, s server, wal map[string]string) postgresDigests {
	t.Helper()
	digest := func(path string) string {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		return fmt.Sprintf("%x", sha256.Sum256(b))
	}
	dir, d := t.TempDir(), postgresDigests{map[string]string{}, map[string]string{}}
	s.wpd(t, "pg", "restore", "db", "--to", dir)
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, file fs.DirEntry, err error) error {
		// A restore writes the settings, and may write the signal files, in its own way.
		if err == nil && file.Type().IsRegular() && !slices.Contains([]string{".conf", ".signal"}, filepath.Ext(name)) && !strings.HasPrefix(name, "pg_wal/") {
			d.Backup[name] = digest(filepath.Join(dir, name))
		}
		return err
	}))
	for name := range wal {
		path := filepath.Join(t.TempDir(), name)
		s.wpd(t, "pg", "fetch", "db", name, path)
		d.WAL[name] = digest(path)
	}
	return d
}

// ofPostgres runs the commands of wpd pg that need no PostgreSQL, and stops the server.
func (o *output) ofPostgres(s server, level uint64) {
	defer s.stop()
	o.env = []string{"WPD_ADDR=" + s.grpc}
	o.observe("pg status", "db")
	o.observe("pg restore", "db", "--to", o.t.TempDir())
	if level >= 5 {
		o.observe("pg backups", "db")
		o.observe("pg verify", "db")
	}
	o.observe("pg expire", "db", "--keep=1")
}
