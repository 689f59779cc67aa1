package repocheck

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// withoutTests lists the packages that need no test file, by their kind and the reason.
var withoutTests = map[string][]string{
	"test kits: the tests that use them run them": {
		"internal/cli/clitest", "internal/cli/entryformat/entrytest", "internal/dev/faults", "internal/dev/logfields",
		"internal/frontend/kafka/kafkatest", "internal/maintenance/gc/chaintest", "internal/security/auth/oidc/oidctest",
		"segment/journal/journaltest", "wal/logservice/servicetest", "wal/records/recordtest",
	},
	"examples: they need a node, so their tests share one binary": {
		"examples/consumer", "examples/kvstore", "examples/transfer", "examples/workqueue",
	},
	"programs that check or set up something else: CI runs them": {
		"clients/check", "testcluster/figures/report", "testcluster/stores/install",
	},
	"generated code: CI checks that it is current": {
		"fsm/fsmpb", "rpc/wpdpb/adminv1", "rpc/wpdpb/logv1", "rpc/wpdpb/peerv1",
	},
}

// TestEveryPackageHasTests: go test in a package's folder must tell whether a change has broken it.
// A test file counts whatever its build constraints, so that the result is the same on every platform.
func TestEveryPackageHasTests(t *testing.T) {
	var untested []string
	for pkg := range importsOfAll(t) {
		folder, _ := folderOf(pkg)
		tests, err := filepath.Glob(filepath.Join(root, folder, "*_test.go"))
		require.NoError(t, err)
		if len(tests) == 0 {
			untested = append(untested, folder)
		}
	}
	for kind, folders := range withoutTests {
		for _, folder := range folders {
			if !slices.Contains(untested, folder) {
				t.Errorf("%s has tests, or is no package: remove it from %q", folder, kind)
			}
			untested = slices.DeleteFunc(untested, func(other string) bool { return other == folder })
		}
	}
	slices.Sort(untested)
	require.Empty(t, untested, "give these packages tests of their own logic")
}
