package node_test

import (
	"os"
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

func TestStatelessNodeMakesNoBucketDirectory(t *testing.T) {
	volume := filepath.Join(t.TempDir(), "volume")
	dir := filepath.Join(volume, "objects")
	config := node.Config{Bucket: "file://" + filepath.ToSlash(dir), Stateless: true}
	require.NoError(t, os.MkdirAll(dir, 0o750))
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	require.NoError(t, n.Close())

	require.NoError(t, os.Rename(volume, volume+"-unmounted"))
	require.NoError(t, os.Mkdir(volume, 0o750))
	_, err = node.Open(t.Context(), config)
	require.ErrorContains(t, err, "for the first start of a new deployment, create the directory")
	code, _ := exit.Classify(err)
	require.Equal(t, exit.NotFound, code)
	require.NoDirExists(t, dir)
}

func TestStatelessNodeRefusesWhatItsMachineWouldLose(t *testing.T) {
	const remote, refusal = "s3://main?endpoint=http://127.0.0.1:1", "would be lost with this machine"
	dir := func() string { return "file://" + filepath.ToSlash(t.TempDir()) }

	journals := node.Config{Bucket: remote, Stateless: true, JournalBuckets: []string{dir(), dir(), "s3://c"}}
	require.ErrorContains(t, journals.Validate(), refusal)
	journals.JournalBuckets[1] = "s3://b"
	require.NoError(t, journals.Validate(), "every majority has a remote bucket")

	keys := node.Config{Bucket: remote, Stateless: true, Encryption: node.EncryptionConfig{KeyStore: dir(), MasterKey: make([]byte, 32)}}
	require.ErrorContains(t, keys.Validate(), refusal)
	keys.Bucket = dir()
	require.NoError(t, keys.Validate())
}
