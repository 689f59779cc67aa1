package sim

import (
	"testing"
	"time"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// TestMain lowers the sizes at which structures are split or merged, so that the few logs of a seed reach them.
func TestMain(m *testing.M) {
	testenv.Prepare()
	indexstore.Limits = indexstore.Sizes{Whole: 400, Block: 200, RowPart: 1200, StatePart: 1200}
	compaction.Limits = compaction.Tiers{LooseFragments: 3 * cutFragments, Growth: 3, Runs: 3, MergeRows: 400, WindowBytes: 2000}
	shardlog.PartBytes = 200
	logbudget.IdleLimits = logbudget.IdlePolicy{Resident: 1, Sweep: 300 * time.Millisecond, Idle: 5 * time.Second, PerChain: 2}
	m.Run()
}
