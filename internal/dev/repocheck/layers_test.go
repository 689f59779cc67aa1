package repocheck

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers is the order of docs/internals/architecture.md, lowest first. A package belongs to the layer
// that names its longest parent. The first folder of each is its subject. The others belong to another
// subject, and stand in this layer for the reason given.
var layers = [][]string{
	{"fragment"},
	{"internal/base", "rpc/wpdpb", "internal/security/certs"}, // generated code; drivers read certificates too
	{"wal/api", "cluster/health"},                             // the types, errors and verdicts that all layers pass on
	{"fsm"},
	{"internal/telemetry"},
	{"internal/limits"},
	{"blobstore"},
	{"internal/security"},
	{"segment"},
	{
		"wal",
		"fsm/checkpoint", "cluster/metalog", // wal/offline reads the metadata in a bucket
		// It also reads and verifies backups.
		"internal/maintenance/backup", "internal/maintenance/gc/collect", "internal/maintenance/recovery/copies", "internal/maintenance/recovery/reindex",
	},
	{"rpc"},
	{"."},
	{
		"internal/maintenance",
		// These stay here, although their parents stand elsewhere.
		"internal/maintenance/backup/emptytarget", "internal/maintenance/backup/moment", "internal/maintenance/recovery/adopt",
		"internal/maintenance/recovery/base", "internal/maintenance/recovery/collected", "internal/maintenance/recovery/positions",
	},
	{"cluster"},
	{"internal/service", "internal/security/auth/tokenstore", "internal/maintenance/recovery"}, // they need a member, or the services' positions
	{"internal/frontend"},
	{"node"},
	{"internal/tools"},
	{"internal/cli", "cmd"},
	{
		"testcluster", "internal/dev", "examples", "clients", "deploy",
		"blobstore/blobtest", "internal/maintenance/gc/chaintest", "internal/cli/clitest", "internal/frontend/kafka/kafkatest", // only for tests
	},
}

// TestLayers checks that no package imports one of a higher layer. Tests may.
func TestLayers(t *testing.T) {
	imports := importsOfAll(t)
	require.Contains(t, imports[module+"/node"], module+"/wal")
	require.Empty(t, layerViolations(imports))

	require.Equal(t, []string{
		"internal/base/errs (internal/base) imports segment (segment): move the shared part down, or pass it in",
		"internal/misc is in no layer: put it into one of the folders of docs/internals/architecture.md",
	}, layerViolations(map[string][]string{
		module + "/internal/base/errs": {"errors", module + "/fragment", module + "/segment"},
		module + "/internal/misc":      {module + "/node"},
		module + "/node":               {module, module + "/internal/misc"},
	}))
}

// TestLayersNameFolders keeps the table free of folders that have moved.
func TestLayersNameFolders(t *testing.T) {
	for _, layer := range layers {
		for _, folder := range layer {
			_, err := os.Stat(path.Join(root, folder))
			require.NoError(t, err)
		}
	}
}

func layerViolations(imports map[string][]string) (violations []string) {
	for importer, all := range imports {
		from, _ := folderOf(importer)
		own := layerOf(from)
		if own < 0 {
			violations = append(violations, from+" is in no layer: put it into one of the folders of docs/internals/architecture.md")
			continue
		}
		for _, imported := range all {
			to, ours := folderOf(imported)
			if !ours {
				continue
			}
			if other := layerOf(to); other > own {
				violations = append(violations, fmt.Sprintf("%s (%s) imports %s (%s): move the shared part down, or pass it in",
					from, layers[own][0], to, layers[other][0]))
			}
		}
	}
	slices.Sort(violations)
	return violations
}

// folderOf returns the folder of an import path, and whether it belongs to the module.
func folderOf(pkg string) (string, bool) {
	if pkg == module {
		return ".", true
	}
	return strings.CutPrefix(pkg, module+"/")
}

// layerOf returns the index of a folder's layer, or -1. The root package is not the parent of others.
func layerOf(folder string) int {
	for {
		for i, layer := range layers {
			if slices.Contains(layer, folder) {
				return i
			}
		}
		folder = path.Dir(folder)
		if folder == "." {
			return -1
		}
	}
}
