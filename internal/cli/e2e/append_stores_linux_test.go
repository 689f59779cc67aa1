package e2e

import (
	"path/filepath"
	"testing"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// TestAppendResumesAfterKillStores is TestAppendResumesAfterKill for nodes within
// the killed process, on real object stores.
func TestAppendResumesAfterKillStores(t *testing.T) {
	stores.Each(t, func(t *testing.T, server *stores.Server) {
		bucket := server.URL(t)
		flags := []string{"--bucket", bucket, "--data-dir", filepath.Join(t.TempDir(), "node")}
		testAppendResumesAfterKill(t, &clitest.World{T: t, Flags: flags, Bucket: bucket})
	})
}
