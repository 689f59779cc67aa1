package main

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// The metadata records of a stateless node hold the commands that create and change a token.
func TestInspectShowsNoVerifier(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir, root := t.TempDir(), clitest.InputFile(t, "0123456789abcdef")
		w := base.Serve(node.Config{Bucket: connect.FileURL(dir), Stateless: true, Auth: node.AuthConfig{RootTokenFile: root}})
		w.Flags = append(w.Flags, "--token-file", root)
		w.OK("token", "create", "billing", "--password-file", clitest.InputFile(t, "the first password"), "--allow", "read:a")
		w.OK("token", "set", "billing", "--password-file", clitest.InputFile(t, "the second password"))

		records, err := fs.Glob(os.DirFS(dir), "metadata/*-*")
		require.NoError(t, err)
		var shown strings.Builder
		for _, key := range records {
			shown.WriteString(w.Offline().OK("inspect", key))
		}
		require.Regexp(t, `(?s)create_token[^\n]*billing.*set_token[^\n]*billing`, shown.String())
		require.NotRegexp(t, "verifier|decoy", shown.String())
	})
}
