package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// TestReleasedLogs starts PostgreSQL on the backup and the WAL that each release stored.
func TestReleasedLogs(t *testing.T) {
	for _, r := range compat.Releases() {
		w := newWorld(t)
		if !strings.Contains(w.run("postgres", "--version"), " 15.") {
			t.Skip("the stored database is of PostgreSQL 15")
		}
		if !r.UnpackPostgres(t, w.dir) {
			continue
		}
		require.NoError(t, os.Rename(filepath.Join(w.dir, "bucket"), filepath.Join(w.dir, "objects")))
		require.NoError(t, os.Rename(filepath.Join(w.dir, "node"), filepath.Join(w.dir, "n1")))
		if w.owner != nil {
			require.NoError(t, filepath.WalkDir(w.dir, func(path string, _ fs.DirEntry, err error) error {
				if err != nil {
					return err
				}
				return os.Chown(path, int(w.owner.Uid), int(w.owner.Gid))
			}))
		}
		data := w.startNodes(1).restore()
		w.configure(data, "listen_addresses = ''")
		w.open(data).has("1 2 3 4")
	}
}
