package compat_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestReleasedClientOnCompactedLog checks that the released command lines never get a part of a table,
// and do not reset the settings that they do not know.
func TestReleasedClientOnCompactedLog(t *testing.T) {
	testenv.FullOnly(t, "builds the released commits from git history")
	eachRelease(t, func(t *testing.T, r compat.Release) {
		if r.Level(t) >= 5 {
			t.Skip("the release knows compaction by key")
		}
		dir, client := t.TempDir(), r.Binary(t)
		input := filepath.Join(dir, "input")
		require.NoError(t, os.WriteFile(input, []byte("old\nnew\n"), 0o644))
		s := serve(t, compat.Data{Bucket: "file://" + filepath.ToSlash(filepath.Join(dir, "bucket")), DataDir: filepath.Join(dir, "node")})
		env := []string{"WPD_ADDR=" + s.grpc}
		commands := run(t, client, env, "--help")

		s.wpd(t, "log", "create", "table", "--compact", "--tombstone-age=1h")
		run(t, client, env, "log", "set", "table", "--entry-bytes-max=2MiB")
		logs := []string{"table"}
		if strings.Contains(commands, "  topic ") {
			run(t, client, env, "topic", "set", "table", "--zone=east")
			run(t, client, env, "log", "fork", "table", "fork", "--zone=west")
			logs = append(logs, "fork")
		}
		for _, log := range logs {
			require.Contains(t, s.wpd(t, "log", "show", log, "-o", "json"), `"compaction":{"enabled":true,"tombstone_age_seconds":3600,`)
		}

		run(t, client, env, "append", "table", input, "-H", "kafka.key=a")
		s.wpd(t, "gc", "run", "--wait")
		require.Equal(t, "new\n", s.wpd(t, "read", "table"))
		s.wpd(t, "gc", "pause")
		run(t, client, env, "append", "table", input, "-H", "kafka.key=b")
		require.Equal(t, "old\nnew\n", run(t, client, env, "read", "table", "--from=3"))

		reads := [][]string{{"read", "table"}, {"read", "table", "--from=2"}, {"tail", "table", "-n", "3"}}
		if strings.Contains(commands, "  export ") {
			reads = append(reads, []string{"read", "table", "--cursor=c"}, []string{"export", "table", "--to", filepath.Join(dir, "lake")})
			require.Equal(t, "new\nold\nnew\n", run(t, client, env, "read", "table", "--where=true"), "the node decodes for a filter")
		}
		for _, args := range reads {
			var said strings.Builder
			cmd := command(client, env, args...)
			cmd.Stderr = &said
			out, err := cmd.Output()
			require.Error(t, err, args)
			require.NotContains(t, string(out), "new\n", args)
			require.Regexp(t, "too old.*upgrade the client", said.String(), args)
		}
	})
}

// TestReleasedTopicIsCleanedOnRequest follows the advice of wpd cluster upgrade.
func TestReleasedTopicIsCleanedOnRequest(t *testing.T) {
	t.Parallel()
	const advice = "topic set compacted --compact"
	data := compat.Releases()[2].Data(t) // the release that accepted the policy, and kept everything
	if len(data.Peers) > 0 {
		data = recovered(t, data)
	}
	s := serve(t, data)
	before := s.wpd(t, "read", "compacted~0")
	said, err := command(current(t), []string{"WPD_ADDR=" + s.grpc}, "cluster", "upgrade").CombinedOutput()
	require.NoError(t, err, "%s", said)
	require.Contains(t, string(said), advice)
	s.wpd(t, "topic", "set", "compacted", "--config", "cleanup.policy=compact", "--config", "max.compaction.lag.ms=1")
	require.Contains(t, s.wpd(t, "topic", "show", "compacted"), advice)
	s.wpd(t, "gc", "resume")
	s.wpd(t, "gc", "run", "--wait")
	require.Equal(t, before, s.wpd(t, "read", "compacted~0"))

	s.wpd(t, strings.Fields(advice)...)
	s.wpd(t, "gc", "run", "--wait")
	require.Less(t, len(s.wpd(t, "read", "compacted~0")), len(before))
	require.NotContains(t, s.wpd(t, "cluster", "upgrade", "-o", "json"), "uncleaned_topics")
}
