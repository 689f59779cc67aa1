package release

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// Go records no version in a test's binary, as in a build without git.
func TestVersionNeedsNoGit(t *testing.T) {
	require.Equal(t, "v"+Number, ReadBuild().Version)
}

func TestCommitOfBuild(t *testing.T) {
	const revision = "cc5e6016694ef744a2890b88eede4f6ff55b9615"
	for _, c := range []struct {
		name     string
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		{"in a clone", "v0.0.0-20260102030405-cc5e6016694e", []debug.BuildSetting{{Key: "vcs.revision", Value: revision}, {Key: "vcs.modified", Value: "false"}}, revision},
		{"with changes", "v0.0.0-20260102030405-cc5e6016694e+dirty", []debug.BuildSetting{{Key: "vcs.revision", Value: revision}, {Key: "vcs.modified", Value: "true"}}, revision + " and changes"},
		{"from a URL", "v0.0.0-20260102030405-cc5e6016694e", nil, "cc5e6016694e"},
		{"from a URL, after a tag", "v1.2.4-0.20260102030405-cc5e6016694e", nil, "cc5e6016694e"},
		{"from a URL, at a tag", "v1.2.3", nil, "commit unknown"},
		{"without git", "(devel)", nil, "commit unknown"},
	} {
		build := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		require.Equal(t, c.want, CommitText(commitOf(build)), c.name)
	}
}
