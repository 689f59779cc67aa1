package repocheck

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	module = "github.com/wpd-io/wpd"
	root   = "../../.." // of the module
)

// bans lists, per room, what its code must not reach, directly or not, and
// why. A ban ends in a slash where everything below is meant too.
var bans = map[string]map[string]string{
	"fragment": {
		module + "/":                  "the byte format stands on nothing of ours",
		"math/rand/v2":                "the byte format is pure: no chance",
		"time":                        "the byte format is pure: no clock",
		"os":                          "the byte format is pure: no files",
		"net":                         "the byte format is pure: no network",
		"google.golang.org/protobuf/": "the format is our own",
	},
	"fsm": {
		module + "/segment":             "metadata does not know how chains are made",
		module + "/wal":                 "metadata is below logs",
		module + "/blobstore":           "the state machine does no I/O",
		"github.com/hashicorp/raft":     "raft is known in cluster only",
		"gocloud.dev/":                  "the state machine does no I/O",
		"math/rand":                     "every replica computes the same",
		"math/rand/v2":                  "every replica computes the same",
		"google.golang.org/grpc":        "gRPC is known in rpc only",
		"github.com/prometheus/":        "the state machine is pure",
		"golang.org/x/sync/errgroup":    "the state machine starts no goroutines",
		"github.com/hashicorp/go-hclog": "the state machine logs nothing",
	},
	"segment": {
		module + "/fsm":             "a chain does not know logs' names and leases",
		module + "/wal":             "segment is below wal",
		module + "/cluster":         "a chain does not know the cluster",
		module + "/blobstore":       "segment sees objects through its own interface",
		"gocloud.dev/":              "gocloud is known in blobstore only",
		"github.com/hashicorp/raft": "raft is known in cluster only",
		"google.golang.org/grpc":    "gRPC is known in rpc only",
	},
	"wal": {
		module + "/cluster":         "wal asks the metadata through its own interface",
		module + "/blobstore":       "wal sees objects through segment's interface",
		module + "/node":            "wal is below node",
		"gocloud.dev/":              "gocloud is known in blobstore only",
		"github.com/hashicorp/raft": "raft is known in cluster only",
		"google.golang.org/grpc":    "gRPC is known in rpc only",
	},
	"wal/reading": {
		module + "/wal":           "reading sees the writer through its own interface",
		module + "/wal/producers": "reading admits no batches",
	},
	"wal/chains": {
		module + "/wal":         "a chain does not know what is appended to a log",
		module + "/wal/reading": "reading is above chains",
	},
	"wal/metadata": {
		module + "/wal/chains": "the metadata client is below the other parts of wal",
	},
	"internal/service/router": {
		module + "/cluster":            "the router asks the metadata through its own interface",
		module + "/node":               "node only opens and closes the router",
		module + "/rpc/server":         "the router knows no front end",
		module + "/internal/frontend/": "the router knows no front end",
	},
	"wal/logcall": {
		module + "/wal":                     "front ends link it, and see logs through the contract",
		module + "/fsm":                     "front ends link it, and decide nothing",
		module + "/internal/service/router": "it is below the router",
	},
	"wal/topics": {
		module + "/wal": "the Kafka front end links it, and sees logs through the contract",
		module + "/fsm": "the Kafka front end links it, and decides nothing",
	},
	"internal/frontend/httpapi": {
		module + "/wal":     "a front end reaches logs through the router",
		module + "/cluster": "a front end reaches logs through the router",
	},
	"internal/frontend/kafka": {
		module + "/wal":                    "a front end reaches logs through the router",
		module + "/cluster":                "a front end reaches logs through the router",
		"github.com/twmb/franz-go/pkg/kgo": "only tests need a Kafka client",
	},
	"wal/api": {
		module + "/wal":     "the contract is below both ends",
		module + "/segment": "the contract is below both ends",
		module + "/fsm":     "the contract is below both ends",
	},
	"cluster": {
		module + "/blobstore":    "cluster sees the bucket through its own interface",
		module + "/rpc/":         "rpc and cluster do not import each other",
		module + "/node":         "cluster is below node",
		"gocloud.dev/":           "gocloud is known in blobstore only",
		"google.golang.org/grpc": "gRPC is known in rpc only",
	},
	"internal/maintenance/recovery/adopt": {
		module + "/cluster":         "it works without a Member",
		module + "/rpc/":            "rpc and cluster do not import each other",
		module + "/blobstore":       "it sees the bucket through segment's interface",
		"github.com/hashicorp/raft": "it applies commands itself, offline",
	},
	"internal/maintenance/recovery/base": {
		module + "/cluster":         "it works without a Member",
		module + "/rpc/":            "rpc and cluster do not import each other",
		module + "/blobstore":       "it sees the bucket through segment's interface",
		"github.com/hashicorp/raft": "package cluster reads the Raft log for it",
	},
	"cluster/gossip": {
		module + "/cluster":         "it works without a Member",
		module + "/rpc/":            "rpc and cluster do not import each other",
		"github.com/hashicorp/raft": "gossip only finds nodes",
	},
	"cluster/raftstream": {
		module + "/cluster": "it works without a Member",
		module + "/rpc/":    "rpc and cluster do not import each other",
		module + "/fsm":     "its Verifier knows the metadata",
	},
	"cluster/raftstore": {
		module + "/cluster": "it works without a Member",
		module + "/rpc/":    "rpc and cluster do not import each other",
		module + "/fsm":     "commands and snapshots are bytes to it",
	},
	"cluster/raftlog": {
		module + "/cluster": "it works without a Member",
		module + "/rpc/":    "rpc and cluster do not import each other",
	},
	"blobstore": {
		module + "/fragment":          "blobstore does not know what the bytes mean",
		module + "/segment":           "blobstore is below all that use it",
		module + "/wal":               "blobstore is below all that use it",
		module + "/blobstore/drivers": "only what opens a URL links three clouds' SDKs",
		"github.com/hashicorp/raft":   "raft is known in cluster only",
	},
	"blobstore/blobtest": {
		module + "/blobstore/drivers": "each test that uses it would link three clouds' SDKs",
		"github.com/aws/":             "each test that uses it would link that SDK",
	},
	"rpc": {
		module + "/wal":             "what both ends agree on stands on the contract only",
		module + "/rpc/server":      "what both ends agree on is below them",
		module + "/rpc/client":      "what both ends agree on is below them",
		"github.com/hashicorp/raft": "raft is known in cluster only",
		"gocloud.dev/":              "gocloud is known in blobstore only",
		"github.com/prometheus/":    "a program that only dials links no metrics",
		"cel.dev/":                  "a program that only dials leaves filters to the node",
	},
	"rpc/server": {
		module:                      "the server is below who puts a node together",
		module + "/wal":             "the server sees logs through the contract",
		module + "/segment":         "the server sees logs through the contract",
		module + "/fsm":             "the server decides nothing",
		module + "/cluster":         "rpc and cluster do not import each other",
		module + "/node":            "rpc is below node",
		module + "/blobstore":       "the server sees the bucket through its own interface",
		module + "/rpc/client":      "the ends do not know each other",
		"github.com/hashicorp/raft": "raft is known in cluster only",
		"gocloud.dev/":              "gocloud is known in blobstore only",
	},
	"rpc/client": {
		module:                      "the transport is below package wpd",
		module + "/wal":             "a program that only dials links no engine",
		module + "/segment":         "a program that only dials links no engine",
		module + "/fsm":             "a program that only dials links no engine",
		module + "/cluster":         "rpc and cluster do not import each other",
		module + "/node":            "rpc is below node",
		module + "/blobstore":       "a program that only dials links no object store",
		module + "/rpc/server":      "a program that only dials links no server",
		"github.com/hashicorp/raft": "a program that only dials links no raft",
		"gocloud.dev/":              "a program that only dials links no object store",
		"github.com/prometheus/":    "a program that only dials links no metrics",
		"cel.dev/":                  "a program that only dials leaves filters to the node",
	},
	"rpc/peer": {
		module:                      "what nodes ask each other is below who puts a node together",
		module + "/wal":             "rpc/peer knows neither raft nor logs",
		module + "/segment":         "rpc/peer knows neither raft nor logs",
		module + "/fsm":             "rpc/peer knows neither raft nor logs",
		module + "/cluster":         "rpc and cluster do not import each other",
		module + "/node":            "rpc is below node",
		module + "/blobstore":       "rpc/peer knows neither raft nor logs",
		module + "/rpc/server":      "it registers on whatever serves",
		module + "/rpc/client":      "nodes ask each other in words of their own",
		"github.com/hashicorp/raft": "raft is known in cluster only",
		"gocloud.dev/":              "gocloud is known in blobstore only",
	},
	"testcluster/decoder": {
		module + "/": "the second decoder is written from docs/internals/format.md, and shares nothing with the first",
	},
	".": {
		module + "/wal":             "a program that only dials links no engine",
		module + "/segment":         "a program that only dials links no engine",
		module + "/fsm":             "a program that only dials links no engine",
		module + "/cluster":         "a program that only dials links no engine",
		module + "/node":            "node makes embedded clients, not the other way round",
		module + "/blobstore":       "a program that only dials links no object store",
		module + "/rpc/server":      "a program that only dials links no server",
		"github.com/hashicorp/raft": "a program that only dials links no raft",
		"gocloud.dev/":              "a program that only dials links no object store",
		"github.com/prometheus/":    "a program that only dials links no metrics",
		"cel.dev/":                  "a program that only dials leaves filters to the node",

		"go.opentelemetry.io/otel/sdk/":       "a program that only dials brings its own tracer provider",
		"go.opentelemetry.io/auto/sdk/":       "a program that only dials brings its own tracer provider",
		"go.opentelemetry.io/otel/exporters/": "a program that only dials links no exporter",
	},
}

// TestLayout holds the rooms to their directions of import: for packages of
// others and of ours all that is linked counts, for the standard library only
// what the room itself imports.
func TestLayout(t *testing.T) {
	allImports, allDeps := importsOfAll(t), depsOfAll(t)
	for room, banned := range bans {
		imports, deps := allImports[path.Join(module, room)], allDeps[path.Join(module, room)]
		require.Greater(t, len(deps), 10, "go list says nothing of room %s", room)
		for ban, why := range banned {
			within := deps
			if first, _, _ := strings.Cut(ban, "/"); !strings.Contains(first, ".") {
				within = imports
			}
			for _, dep := range within {
				if dep == strings.TrimSuffix(ban, "/") || strings.HasSuffix(ban, "/") && strings.HasPrefix(dep, ban) {
					t.Errorf("%s must not import %s: %s", room, dep, why)
				}
			}
		}
	}
}

// known says which room alone knows a library, and what else may use it all the
// same.
var known = map[string]struct {
	room   string
	except []string
}{
	// testcluster's network is gRPC's own, in memory. Google's key service returns gRPC's codes.
	"google.golang.org/grpc":    {"rpc", []string{"testcluster", "internal/security/keys/services"}},
	"github.com/hashicorp/raft": {"cluster", nil},
	"gocloud.dev":               {"blobstore", []string{"internal/security/keys"}}, // for key services
	"cel.dev/cel-go":            {"wal/filter", nil},
}

// TestKnownInOneRoom: a package that needs one of these libraries asks the package
// that knows it.
func TestKnownInOneRoom(t *testing.T) {
	within := func(path, root string) bool { return path == root || strings.HasPrefix(path, root+"/") }
	met := make(map[string]bool)
	for importer, imports := range importsOfAll(t) {
		room := strings.TrimPrefix(importer, module+"/")
		for _, imported := range imports {
			for library, who := range known {
				switch {
				case !within(imported, library):
				case within(room, who.room):
					met[library] = true
				case !slices.ContainsFunc(who.except, func(root string) bool { return within(room, root) }):
					t.Errorf("%s must not import %s: it is known in %s only", room, imported, who.room)
				}
			}
		}
	}
	require.Len(t, met, len(known), "go list has shown only %v", met)
}

// TestOnlyTheCommandExportsTraces: a program that embeds or dials wpd chooses its own exporter.
func TestOnlyTheCommandExportsTraces(t *testing.T) {
	var linking []string
	for pkg, deps := range depsOfAll(t) {
		if slices.ContainsFunc(deps, func(dep string) bool {
			return strings.HasPrefix(dep, "go.opentelemetry.io/otel/exporters/") || dep == "go.opentelemetry.io/otel/sdk/trace"
		}) {
			linking = append(linking, strings.TrimPrefix(pkg, module+"/"))
		}
	}
	require.ElementsMatch(t, []string{"cmd/wpd", "internal/cli"}, linking)
}

// TestTestsStayOutside: nothing that ships links what only tests need. That
// raft-autopilot brings its mocks along, and testify with them, is not ours to
// change; nothing of ours may import it.
func TestTestsStayOutside(t *testing.T) {
	bans := []string{module + "/testcluster", module + "/blobstore/blobtest", module + "/internal/cli/clitest", "github.com/stretchr/testify"}
	imports, deps := importsOfAll(t), depsOfAll(t)[module+"/cmd/wpd"]
	require.Contains(t, deps, module)
	for _, dep := range deps {
		if dep != module && !strings.HasPrefix(dep, module+"/") {
			continue
		}
		for _, imported := range imports[dep] {
			for _, ban := range bans {
				if imported == ban || strings.HasPrefix(imported, ban+"/") {
					t.Errorf("%s must not import %s: cmd/wpd links it, and only tests need that", dep, imported)
				}
			}
		}
	}
}

// TestOnlyTheCommandLinksParquet keeps a large library out of the programs that import wpd.
func TestOnlyTheCommandLinksParquet(t *testing.T) {
	var linkers []string
	for pkg, deps := range depsOfAll(t) {
		if slices.Contains(deps, "github.com/parquet-go/parquet-go") {
			linkers = append(linkers, pkg)
		}
	}
	require.ElementsMatch(t, commandAnd("internal/cli/topiccmd", "internal/cli/exportcmd", "internal/tools/export"), linkers)
}

// TestOnlyTheCommandLinksKeyServices: a program that embeds wpd chooses its own key service.
func TestOnlyTheCommandLinksKeyServices(t *testing.T) {
	var linkers []string
	for pkg, deps := range depsOfAll(t) {
		if slices.ContainsFunc(deps, func(dep string) bool {
			return strings.HasPrefix(dep, "gocloud.dev/secrets/") && dep != "gocloud.dev/secrets/driver"
		}) {
			linkers = append(linkers, pkg)
		}
	}
	require.Subset(t, commandAnd("internal/security/keys/services"), linkers)
}

// TestOnlyTheCommandLinksPostgreSQL keeps its driver out of the programs that import wpd.
func TestOnlyTheCommandLinksPostgreSQL(t *testing.T) {
	var linkers []string
	for pkg, deps := range depsOfAll(t) {
		if slices.Contains(deps, "github.com/jackc/pgx/v5/pgconn") {
			linkers = append(linkers, pkg)
		}
	}
	require.ElementsMatch(t, commandAnd("internal/cli/pgcmd", "internal/tools/postgres"), linkers)
}

// commandAnd returns the import paths of the two packages that link all of wpd's commands, and of the others.
func commandAnd(others ...string) (paths []string) {
	for _, dir := range append(others, "cmd/wpd", "internal/cli") {
		paths = append(paths, path.Join(module, dir))
	}
	return paths
}
