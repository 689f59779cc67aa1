package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
)

func TestConfigShow(t *testing.T) {
	path := filepath.Join(t.TempDir(), "wpd.yaml")
	require.NoError(t, os.WriteFile(path, []byte("bucket: s3://me:hunter2@wpd?region=x&accesskey=hunter3\nwindow: 3\n"), 0o600))
	t.Setenv("WPD_CACHE", "1GiB")
	code, stdout, stderr := clitest.Run("config", "show", "--config", path, "--node-id", "alpha", "-o", "json")
	require.Zero(t, code, stderr)
	require.NotContains(t, stdout, "hunter")
	got := map[string]config.ShownSetting{}
	for line := range strings.Lines(stdout) {
		var s config.ShownSetting
		require.NoError(t, json.Unmarshal([]byte(line), &s))
		got[s.Key] = s
	}
	require.Equal(t, config.ShownSetting{Key: "window", Value: "3", Source: "file", Where: path}, got["window"])
	require.Equal(t, config.ShownSetting{Key: "cache", Value: "1GiB", Source: "environment", Where: "WPD_CACHE"}, got["cache"])
	require.Equal(t, config.ShownSetting{Key: "node_id", Value: "alpha", Source: "flag", Where: "--node-id"}, got["node_id"])
	require.Equal(t, config.ShownSetting{Key: "prefetch", Value: "160MiB", Source: "default", Where: ""}, got["prefetch"])
	require.Regexp(t, `^s3://wpd\?.*region=x$`, got["bucket"].Value)

	code, stdout, stderr = clitest.Run("config", "show", "--config", path)
	require.Zero(t, code, stderr)
	require.NotContains(t, stdout, "hunter")
	require.Regexp(t, `(?m)^cache +1GiB +environment \(WPD_CACHE\)$`, stdout)

	require.NoError(t, os.WriteFile(path, []byte("windw: 3"), 0o600))
	code, _, stderr = clitest.Run("config", "show", "--config", path)
	require.Equal(t, exit.Usage, code)
	require.Regexp(t, `^wpd config show: wrong usage\n  why: .*did you mean window\?\n  try: .*\n$`, stderr)
}

// The help of wpd serve lists every flag once, in groups, the main ones first.
func TestServeHelpGroupsFlags(t *testing.T) {
	t.Parallel()
	code, help, stderr := clitest.Run("serve", "--help")
	require.Zero(t, code, stderr)
	require.Regexp(t, `(?s)\nExamples:\n.*\nMain flags:\n +--bucket .*\nThe cluster:\n +--join .*\nClients:\n.*\nOther flags:\n.*--output `, help)
	serve := servecmd.NewCommand()
	require.True(t, serve.HasAvailableFlags())
	serve.Flags().VisitAll(func(f *pflag.Flag) {
		want := 1
		if f.Hidden {
			want = 0
		}
		require.Len(t, regexp.MustCompile(`(?m)^  (-\w, |    )--`+f.Name+` `).FindAllString(help, -1), want, f.Name)
	})
}

func TestConfigShowRefusesWhatServeRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for flags, want := range map[string]string{
		"--bucket our-wal":                               "no scheme",
		"--bucket file://" + dir + "/C#/x":               "%23",
		"--bucket s3://wpd/path":                         "?prefix=",
		"--cache-dir " + dir + "/objects/cache":          "inside the bucket",
		"--cache-dir-size 1GiB":                          "cache_dir_size is set",
		"--bootstrap --bootstrap-expect 3":               "contradicts",
		"--bootstrap --voters 4":                         "want 3 or 5",
		"--bootstrap-expect 5 --voters 3":                "only 3",
		"--listen 0.0.0.0:0":                             "--insecure",
		"--bootstrap --insecure --listen :0":             "advertise",
		"--listen 127.0.0.1:1 --http-listen 127.0.0.1:1": "in use",
	} {
		args := strings.Fields("--bucket file://" + dir + "/objects --data-dir " + dir + "/node " + flags)
		served, _, refusal := clitest.Run(append([]string{"serve"}, args...)...)
		require.NotZero(t, served, flags)
		require.Contains(t, refusal, want)
		shown, _, stderr := clitest.Run(append([]string{"config", "show"}, args...)...)
		require.Equal(t, served, shown, flags)
		require.Equal(t, strings.ReplaceAll(refusal, "wpd serve", "wpd config show"), stderr)
	}
	made, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, made)

	code, _, stderr := clitest.Run("config", "show")
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "wpd serve would not start: no bucket")
}
