package workloads

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// shortRuns has all bounds. They are on counts, and on the dollars that follow from counts. Scheduling changes those a
// little from run to run, so each bound is at least a quarter above the usual value.
var shortRuns = []struct {
	name    string
	run     program
	options options
	atMost  figures
}{
	{"database", runDatabaseOnBucket, options{setup: embedded, age: 4 * time.Minute}, figures{
		"start and replay: GETs":                             2600,
		"$ a month: appends":                                 580,
		"$ a month: compaction and reads":                    10,
		"$ a month: compaction, reads, metadata and backups": 280,
		"bytes of packs written ÷ appended":                  2,
	}},
	{"journals", runDatabaseOnJournals, options{setup: stateless, age: 20 * time.Second}, figures{
		"start and replay: GETs": 250,
		"$ a month: appends":     1150,
	}},
	{"cluster", runDatabaseOnBucket, options{setup: cluster, age: 30 * time.Second, restarts: 1}, figures{
		"start and replay: GETs": 1500,
		"$ a month: appends":     580,
	}},
	{"queue", runQueue, options{setup: stateless, age: 2 * time.Minute}, figures{
		"catch-up after a restart: GETs":    1300,
		"$ a month: appends":                580,
		"bytes of packs written ÷ appended": 3,
	}},
	{"events", runEventStore, options{setup: embedded, age: 90 * time.Second, restarts: 2, logs: 300, probes: 20}, figures{
		"one read: GETs":                        10,
		"one read: round trips":                 4,
		"one read after a restart: GETs":        25,
		"one read after a restart: round trips": 4,
		"one read after gc run: GETs":           6,
		"listing: GETs":                         8,
		"bytes of packs written ÷ appended":     5,
	}},
	{"readmodel", runReadModel, options{setup: embedded, age: 20 * time.Second, restarts: 1, logs: 300, events: 3, away: 10 * time.Second}, figures{
		"rebuild: GETs":                    700,
		"rebuild: bytes read ÷ stored":     1.2,
		"resumption after a restart: GETs": 400,
		"idle followers: requests":         0,
	}},
	{"budget", runChatWithBudget, options{setup: stateless, age: 40 * time.Second}, figures{
		"$ a month: appends":         56,
		"$ a month: all but backups": 90,
	}},
	{"bulk", runBulk, options{setup: embedded, age: time.Minute, bulkMB: 48}, figures{
		"import: PUTs":                         16,
		"replay: GETs":                         20,
		"replay: bytes fetched ÷ appended":     1.6, // a hedge may fetch one of six fragments twice
		"copied by compaction with gc run, MB": 4,   // the first or the last fragment may be small
	}},
	// For each log that is gone. In so short a run, the chain still has its state, and the metadata its name.
	{"churn", runChurn, options{setup: embedded, age: time.Minute, logs: 180}, figures{
		"idle: requests":  0.1,
		"busy: requests":  0.1,
		"goroutines":      0.05,
		"heap: bytes":     2500,
		"metadata: bytes": 60,
		"bucket: objects": 0.1,
		"bucket: bytes":   800,
	}},
}

func TestShort(t *testing.T) {
	for _, short := range shortRuns {
		t.Run(short.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				o := short.options
				o.seed = flags.seed
				got := short.run(t, o)
				for name, bound := range short.atMost {
					if assert.Contains(t, got, name) {
						assert.LessOrEqual(t, got[name], bound, name)
					}
				}
			})
		})
	}
}
