package e2e

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// unsafeBucket is one on a server that has a flaw, in this process.
func unsafeBucket(t *testing.T, flaw fakes3.Flaw) (url string, server *fakes3.Unsafe) {
	t.Helper()
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
	u := fakes3.NewUnsafe(flaw)
	h := httptest.NewServer(u)
	t.Cleanup(func() {
		h.CloseClientConnections()
		h.Close()
	})
	return fakes3.URL(h.Listener.Addr().String(), "wpd"), u
}

// flaws are those of servers, by the name of the doctor's report on them.
var flaws = map[string]fakes3.Flaw{"ignores": fakes3.Ignores, "races": fakes3.Races}

// TestDoctor: a directory is a good bucket, for people and for programs, and is
// left as it was.
func TestDoctor(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "objects")
	code, stdout, stderr := clitest.Run("doctor", "--bucket", connect.FileURL(dir), "--quick", "--rounds", "8", "--processes", "3", "-o", "json", "--speed=false")
	require.Zero(t, code, stderr)
	require.Empty(t, stderr, "no terminal, no progress")
	var r doctor.Report
	require.NoError(t, json.Unmarshal([]byte(stdout), &r))
	require.Equal(t, doctor.Kept, r.Result)
	require.Len(t, r.Findings, 11)
	require.Equal(t, "8 races of 6 creates from 3 processes", r.Findings[0].Seen)
	require.Equal(t, 3, r.Processes)
	require.Empty(t, r.Speeds)

	code, stdout, stderr = clitest.Run("doctor", "--bucket", connect.FileURL(dir), "--quick", "--rounds", "2", "--processes", "1")
	require.Zero(t, code, stderr)
	require.Regexp(t, `^(kept     [^\n]+\n         [^\n]+\n){11}\n`, stdout)
	requireReported(t, "file", stdout)
	require.Regexp(t, `(?m)^put 8\.00 MiB +8 +\d+ `, stdout)
	require.Regexp(t, `(?m)^get 1\.31 KiB, one at a time\n(  up to +\d+ (µs|ms|s)  █* ?\d{1,3}(,\d{3})*\n)+`, stdout)
	require.Regexp(t, `(?m)^bucket   file://.*/objects\nverdict  good: keeps all 11 promises\nclock    the store does not tell the time\ntook     `, stdout)
	require.Regexp(t, `\nrequest_budget: 50 .* -\nThis bucket has no list prices[^\n]*\n$`, stdout)
	require.NoError(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		require.True(t, err != nil || d.IsDir(), "left %s", path)
		return err
	}))
}

// TestDoctorUnsafe: of a server that gets conditions wrong the doctor says so, and
// what it saw, with an exit code of its own.
func TestDoctorUnsafe(t *testing.T) {
	for name, flaw := range flaws {
		t.Run(name, func(t *testing.T) {
			url, server := unsafeBucket(t, flaw)
			server.Window = 10 * time.Millisecond
			code, stdout, stderr := clitest.Run("doctor", "--bucket", url, "--quick", "--rounds", "8", "--speed=false")
			require.Equal(t, exit.DataLoss, code, stderr)
			requireReported(t, name, stdout)
			require.Contains(t, stdout, "broken   of several creates of one key at the same time, one succeeds\n         wrong in ")
			require.Regexp(t, `(?m)^verdict  UNSAFE: breaks \d promises of 11; `, stdout)
			require.Regexp(t, `^wpd doctor: unsafe bucket\n  why: s3://wpd.* breaks \d of the 11 promises .*\n  try: use another store; docs/operations/stores.md .*\n$`, stderr)
			require.NotContains(t, stdout+stderr, "hunter2")
			require.Positive(t, server.Broken())
		})
	}
}

func TestDoctorErrors(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	for _, c := range []struct {
		args   string
		code   int
		stderr string
	}{
		{"", exit.Usage, "bucket"},
		{"--bucket mem:// --rounds 0", exit.Usage, "--rounds is 0"},
		{"--bucket mem:// --processes 65", exit.Usage, "1 to 64"},
		{"--bucket mem:// --timeout 0", exit.Usage, "more than 0"},
		{"--bucket mem:// --prices ibm", exit.Usage, "no provider"},
		{"--bucket nonsense://x", exit.Usage, "unknown scheme"},
		{"--bucket s3://x?region=x&use_path_style=true&endpoint=http://127.0.0.1:1 --processes 1", exit.Unavailable, "connection refused"},
		{"--bucket mem:// --quick --timeout 1ns", exit.Unavailable, "deadline exceeded"},
		{"extra", exit.Usage, "unknown command"},
	} {
		code, stdout, stderr := clitest.Run(append([]string{"doctor"}, strings.Fields(c.args)...)...)
		require.Equal(t, c.code, code, "%s: %s", c.args, stderr)
		require.Contains(t, stderr, c.stderr)
		require.Regexp(t, `^wpd doctor: .*\n  why: .*\n(  try: .*\n)?$`, stderr)
		require.Empty(t, stdout)
	}
}

// TestServeUnsafeBucket: a server refuses a bucket that can't be fenced, and says
// what to do; told so in so many words it starts, and warns each time.
func TestServeUnsafeBucket(t *testing.T) {
	for name, flaw := range flaws {
		t.Run(name, func(t *testing.T) {
			url, server := unsafeBucket(t, flaw)
			dir := filepath.Join(t.TempDir(), "node")
			args := []string{"serve", "--bucket", url, "--data-dir", dir, "--log-level", "warn"}
			s := clitest.Serve(t, args...)
			s.Fails(exit.DataLoss, "would lose acknowledged entries", exit.UnsafeFlag)
			require.Contains(t, s.Said(), "wpd serve: unsafe bucket")
			require.NotContains(t, s.Said(), "hunter2")
			require.Positive(t, server.Broken())
			require.NoDirExists(t, dir, "nothing was done")
			for range 2 {
				s := clitest.Serve(t, append(args, exit.UnsafeFlag)...).WaitReady()
				require.Equal(t, 1, strings.Count(s.Said(), "UNSAFE BUCKET"), s.Said())
				s.Signal(os.Interrupt)
				require.Zero(t, s.End(), s.Said())
			}
		})
	}
}

// TestUnsafeBucketEmbedded: so does a node in the process of a command.
func TestUnsafeBucketEmbedded(t *testing.T) {
	url, server := unsafeBucket(t, fakes3.Ignores)
	args := []string{"log", "create", "a", "--bucket", url, "--data-dir", filepath.Join(t.TempDir(), "node")}
	code, _, stderr := clitest.Run(args...)
	require.Equal(t, exit.DataLoss, code, stderr)
	require.Contains(t, stderr, "wpd log create: unsafe bucket")
	require.Contains(t, stderr, exit.UnsafeFlag)
	require.Positive(t, server.Broken())
	code, _, stderr = clitest.Run(append(args, exit.UnsafeFlag)...)
	require.Zero(t, code, stderr)
}

// TestClearVerdict: only a doctor that is told to, and finds no flaw, clears a verdict.
func TestClearVerdict(t *testing.T) {
	examine := func(url string, more ...string) (int, string) {
		code, _, stderr := clitest.Run(append([]string{"doctor", "--bucket", url, "--quick", "--rounds", "2", "--processes", "1", "--speed=false"}, more...)...)
		return code, stderr
	}
	url, server := unsafeBucket(t, fakes3.Ignores)
	dir := filepath.Join(t.TempDir(), "node")
	code, _, stderr := clitest.Run("log", "create", "a", "--bucket", url, "--data-dir", dir)
	require.Equal(t, exit.DataLoss, code, stderr)
	code, stderr = examine(url, "--clear-verdict")
	require.Equal(t, exit.DataLoss, code, stderr)

	repaired := httptest.NewServer(server.Server)
	defer repaired.Close()
	url = fakes3.URL(repaired.Listener.Addr().String(), "wpd")
	code, stderr = examine(url)
	require.Equal(t, exit.DataLoss, code, stderr)
	require.Contains(t, stderr, "an earlier check recorded this")
	code, stderr = examine(url, "--clear-verdict")
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "cleared the verdict")
	code, _, stderr = clitest.Run("log", "create", "a", "--bucket", url, "--data-dir", dir)
	require.Zero(t, code, stderr)
}
