package compat_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// TestRecordPostgres writes postgres.zip. The script testdata/postgres drives the servers.
func TestRecordPostgres(t *testing.T) {
	if *record == "" {
		t.Skip("only for testdata/record")
	}
	script, err := os.ReadFile("testdata/postgres")
	require.NoError(t, err)
	binary, err := os.ReadFile(current(t))
	require.NoError(t, err)
	work, err := os.MkdirTemp("", "pg")
	require.NoError(t, err)
	defer func() { require.NoError(t, os.RemoveAll(work)) }()
	require.NoError(t, os.Chmod(work, 0o777))
	require.NoError(t, os.WriteFile(filepath.Join(work, "wpd"), binary, 0o755))

	t.Chdir(t.TempDir())
	s := serveAt(t, "127.200.200.200", compat.Data{Bucket: "file:///proc/self/cwd/bucket", DataDir: "/proc/self/cwd/node"})
	cmd := exec.Command("bash", "-c", string(script))
	cmd.Dir, cmd.Stderr = work, os.Stderr
	cmd.Env = []string{"PATH=" + work + ":" + os.Getenv("WPD_TEST_POSTGRES") + ":/usr/bin:/bin", "WPD_ADDR=" + s.grpc, "HOME=" + work, "LC_ALL=C"}
	if os.Getuid() == 0 { // PostgreSQL refuses root
		const nobody = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	files, err := cmd.Output()
	require.NoError(t, err)
	wal := map[string]string{}
	for name := range strings.FieldsSeq(string(files)) {
		wal[name] = ""
	}
	b, err := json.Marshal(digestPostgres(t, s, wal))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("digests.json", b, 0o644))
	s.stop()
	recordArchive(t, "postgres.zip")
}
