package node_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestRequireExisting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.RequireExisting = true
		require.ErrorIs(t, b.open(b.connect()), node.ErrNoDeployment)
		require.Empty(t, b.mem.Keys(""))

		b.config.RequireExisting = false
		require.NoError(t, b.start().Close())
		b.config.RequireExisting = true
		require.NoError(t, b.start().Close())

		b.mem.Lose(fragment.ClusterKey)
		code, _ := exit.Classify(b.open(b.connect()))
		require.Equal(t, exit.DataLoss, code, "a loss must not pass for a wrong URL")
	})
}

func TestRequireExistingMakesNoDirectory(t *testing.T) {
	empty := t.TempDir()
	mistyped, dataDir := filepath.Join(empty, "objetcs"), filepath.Join(t.TempDir(), "node")
	for _, dir := range []string{mistyped, empty} {
		_, err := node.Open(t.Context(), node.Config{Bucket: "file://" + filepath.ToSlash(dir), DataDir: dataDir, RequireExisting: true})
		require.ErrorIs(t, err, node.ErrNoDeployment)
		code, _ := exit.Classify(err)
		require.Equal(t, exit.NotFound, code)
		require.NoDirExists(t, mistyped)
		require.NoDirExists(t, dataDir)
	}
}
