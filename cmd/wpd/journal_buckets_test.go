package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

var quickDoctor = []string{"doctor", "--quick", "--rounds", "4", "--processes", "1"}

func doctorArgs(bucket string, members ...string) []string {
	return append(append([]string{}, quickDoctor...), "--bucket", bucket, "--journal-buckets", strings.Join(members, ","))
}

func TestOperatorSeesJournalBuckets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, os.MkdirAll(in("c"), 0o700))
	require.NoError(t, os.WriteFile(in("c/member.json"), []byte("{"), 0o600))
	serve := func(bucket string, members ...string) *clitest.Server {
		require.NoError(t, os.MkdirAll(bucket, 0o700))
		return clitest.Serve(t, "serve", "--stateless", "--bucket", bucket, "--journal-buckets", strings.Join(members, ","), "--upload-interval", "10m")
	}
	s := serve(in("main"), in("a"), in("b"), in("c")).WaitReady()
	w := &clitest.World{T: t, Flags: []string{"--addr", s.GRPC}}
	status := w.OK("status", "--prices", "s3")
	require.Regexp(t, `(?m)^journal +0 logs, all uploaded\n +file://\S+/a  works\n +file://\S+/b  works\n +file://\S+/c  cannot be used: .*corrupt`, status)
	require.Regexp(t, `of that at file://\S+/a: .*S3 Express One Zone`, status)
	w.OK("log", "create", "fast", "--durability", "journal")
	w.AppendNumbers("fast", 1, 3)
	metrics := s.Get("/metrics")
	require.Regexp(t, `wpd_journal_bucket_up\{bucket="\S+/a"\} 1\n.*/b"\} 1\n.*/c"\} 0\n`, metrics)
	require.Regexp(t, `wpd_journal_bucket_created_bytes_total\{bucket="\S+/a"\} [1-9]`, metrics)

	serve(in("other"), in("a")).Fails(exit.Usage, "it belongs to cluster", "correct --journal-buckets")
	serve(in("main"), in("new")).Fails(exit.Unavailable, "does not name file://", "--accept-journal-loss")

	identity, err := os.ReadFile(in("a/member.json"))
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(in("copy"), 0o700))
	require.NoError(t, os.WriteFile(in("copy/member.json"), identity, 0o600))
	code, stdout, stderr := clitest.Run(append(doctorArgs(in("main"), in("a"), in("copy"), in("c")), "--speed=false")...)
	require.Equal(t, exit.Usage, code, stderr)
	require.Regexp(t, `(?s)member \w+ of this deployment.*keeps all 11.*refused: it is the same bucket as.*refused: .*corrupt`, stdout)
	after, err := os.ReadFile(in("a/member.json"))
	require.NoError(t, err)
	require.Equal(t, identity, after)
	w.AppendNumbers("fast", 4, 1)
	w.RequireNumbers("fast", 4)
}

func TestDoctorForecastsDirectoryBucket(t *testing.T) {
	fakes3.SetExpressEnv(t)
	express := fakes3.StartExpress(t, fakes3.ExpressOptions{PageKeys: 30})
	code, stdout, stderr := clitest.Run(append(doctorArgs("mem://", express.URL()), "-o", "json")...)
	require.Zero(t, code, "%s%s", stdout, stderr)
	var report struct {
		Buckets []struct{ State string } `json:"journal_buckets"`
		Cost    struct {
			Prices  string
			Choices []struct {
				Dollars float64 `json:"usd_per_month"`
			}
		} `json:"journal_cost"`
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &report))
	require.Equal(t, "empty", report.Buckets[0].State)
	require.Contains(t, report.Cost.Prices, "Express")
	require.LessOrEqual(t, report.Cost.Choices[2].Dollars, 50.0)
	require.Empty(t, express.Keys(), "it leaves nothing, and makes no member")
}

func TestJournalBucketsNeedAPlaceOfTheirOwn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	for flags, why := range map[string]string{
		"--journal-buckets DIR/data/j":                        "inside a directory of the node",
		"--journal-buckets DIR/cache/j --cache-dir DIR/cache": "inside a directory of the node",
		"--journal-buckets DIR/keys/j --key-store DIR/keys":   "overlaps the key store",
		"--journal-buckets s3://main?prefix=j/":               "overlaps the main bucket",
		"--journal-buckets DIR/j,DIR/j/":                      "name each journal bucket once",
		"--journal-buckets DIR/file":                          "it is a file",
		"--journal-buckets fast--use1-az4--x-s3":              "bad bucket URL",
	} {
		args := "config show --bucket s3://main?region=r --data-dir DIR/data " + flags
		code, _, stderr := clitest.Run(strings.Fields(strings.ReplaceAll(args, "DIR", dir))...)
		require.Equal(t, exit.Usage, code, "%s: %s", flags, stderr)
		require.Contains(t, stderr, why, flags)
	}
}

// An embedded node opens no journal bucket, so it must say that entries may wait there.
func TestEmbeddedNodeWarnsOfJournalBuckets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	member := filepath.Join(dir, "journal")
	s := clitest.Serve(t, "dev", "--dir", dir, "--journal-buckets", member, "--kafka-listen", "none").WaitReady()
	w := &clitest.World{T: t, Flags: []string{"--addr", s.GRPC}}
	w.OK("log", "create", "fast", "--durability", "journal")
	w.AppendNumbers("fast", 1, 3)
	s.Signal(syscall.SIGKILL)
	s.End()
	objects := func() []string {
		all, err := filepath.Glob(filepath.Join(member, "slots", "*", "*"))
		require.NoError(t, err)
		return all
	}
	before := objects()
	require.NotEmpty(t, before)
	_, _, stderr := w.NewEmbedded(dir).Run("log", "list")
	require.Regexp(t, `warning: .* may be missing.*journal_buckets does not name file://\S+/journal`, stderr)
	require.Equal(t, before, objects())
}
