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
// that names its longest parent. A subject stays in one folder even if its packages differ in their
// layer, so a few packages are named apart from their parent.
var layers = []struct {
	name    string
	folders []string
}{
	{"formats", []string{"fragment", "fsm/fsmpb", "rpc/wpdpb"}},
	{"base", []string{"internal/base", "wal/api", "internal/limits/fairqueue", "internal/security/certs", "internal/telemetry"}},
	{"metadata and buckets", []string{"fsm", "wal/api", "wal/logsettings", "wal/api", "blobstore", "blobstore", "node"}},
	{"telemetry", []string{"internal/telemetry"}},
	{"admission", []string{"internal/admission"}},
	{"security", []string{"internal/security"}},
	{"wire", []string{"rpc"}},
	{"contract", []string{"internal/contract", "wal/changelog", "cluster/health", "wal/streams", "wal/logcall"}},
	{"client", []string{".", "rpc/client", "internal/client"}},
	{"entries", []string{"internal/entries"}},
	{"membership", []string{"cluster"}},
	{"storage", []string{"internal/storage"}},
	{"one chain", []string{"segment"}},
	{"maintenance", []string{"internal/maintenance", "internal/maintenance/recovery/positions", "internal/maintenance/recovery/reindex", "internal/maintenance/recovery/copies"}},
	{"engine", []string{
		"wal", "cluster", "rpc/server", "rpc/peer",
		"internal/maintenance/recovery/base", "internal/maintenance/recovery/adopt", "internal/maintenance/recovery/collected",
	}},
	{"service", []string{"internal/service", "internal/security/auth/tokenstore", "node", "internal/maintenance/recovery"}},
	{"frontend", []string{"internal/frontend"}},
	{"node", []string{"node"}},
	{"tools", []string{"internal/tools"}},
	{"cli", []string{"internal/cli", "cmd"}},
	{"dev", []string{
		"internal/dev", "testcluster", "examples", "clients", "deploy",
		"blobstore/blobtest", "internal/maintenance/gc/chaintest", "internal/cli/clitest",
		"internal/frontend/kafka/kafkatest", "testcluster/kafkaload",
	}},
}

// TestLayers checks that no package imports one of a higher layer. Tests may.
func TestLayers(t *testing.T) {
	imports := importsOfAll(t)
	require.Contains(t, imports[module+"/node"], module+"/wal")
	require.Empty(t, layerViolations(imports))

	require.Equal(t, []string{
		"internal/base/errs (base) imports segment (one chain): move the shared part down, or pass it in",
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
		for _, folder := range layer.folders {
			_, err := os.Stat(path.Join(root, folder))
			require.NoError(t, err, "layer %s", layer.name)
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
					from, layers[own].name, to, layers[other].name))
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
			if slices.Contains(layer.folders, folder) {
				return i
			}
		}
		folder = path.Dir(folder)
		if folder == "." {
			return -1
		}
	}
}
