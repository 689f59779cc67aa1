package repocheck

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// logScans lists the files that look at every log of the metadata, with the reason. A name that ends in a slash
// stands for all files below it. A cluster may have a million idle logs, so what a timer, a scrape or a change of the
// metadata causes must use fsm.ChangedLogs, fsm.Select or an index.
var logScans = map[string]string{
	// No node serves these metadata.
	"cluster/recover_store.go":                     "a recovery",
	"internal/maintenance/recovery/":               "a recovery or a repair",
	"wal/chainmeta/log_extents.go":                 "LogsAndTrash, whose callers must be listed too",
	"wal/retention/paused.go":                      "the report of a recovery",
	"internal/cli/verifycmd/inspect_checkpoint.go": "wpd inspect prints a checkpoint",
	"internal/cli/securitycmd/key_status.go":       "wpd key status reads a checkpoint",
	"wal/offline/metadata.go":                      "a reader of a bucket without a node",
	"testcluster/":                                 "the checks of tests",

	// A backup has its own copy of the metadata.
	"fsm/encryption.go":                           "the report of a backup or a recovery names the logs of each key",
	"internal/maintenance/backup/pass.go":         "a pass finds the objects that the logs need",
	"internal/maintenance/backup/report.go":       "the report of a pass",
	"internal/maintenance/backup/lost_entries.go": "a pass names the logs that have lost entries",
	"internal/maintenance/backup/ends.go":         "a pass notes where the extents of all logs end",

	// A caller has asked for it.
	"node/collector.go":                      "the usage of the bucket",
	"internal/frontend/console/search.go":    "a search by name; among many logs, refreshes reuse its result",
	"internal/service/cursors/all.go":        "only while a shard of cursors waits for a loss to be accepted",
	"internal/service/preview/other_keys.go": "the preview of an erasure",
	"internal/service/router/":               "a read of a prefix finds its streams with a time to live when it starts",
	"wal/reading/prefix_list.go":             "a read of a prefix lists its logs when it starts, or has fallen behind a cut",
	"wal/reading/prefix_uploads.go":          "a read of a prefix finds the journal chains of its logs when it starts",
}

var scanCalls = []string{`.Logs("")`, "fsm.ScanLogs(", "LogsAndTrash("}

func TestScansOfAllLogs(t *testing.T) {
	r := newRepository(t, os.DirFS(root))
	listed := slices.Sorted(maps.Keys(logScans))
	found := make(map[string]bool)
	for _, name := range r.files(".", ".go") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text := r.read(name)
		if !slices.ContainsFunc(scanCalls, func(call string) bool { return strings.Contains(text, call) }) {
			continue
		}
		i := slices.IndexFunc(listed, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if assert.GreaterOrEqual(t, i, 0, "%s looks at every log: look only at those that have changed, or list it with the reason", name) {
			found[listed[i]] = true
		}
	}
	for name, reason := range logScans {
		assert.True(t, found[name], "%s is listed for %q, but does not look at every log: correct the list", name, reason)
	}
}
