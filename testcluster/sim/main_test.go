package sim

import (
	"testing"
	"time"

	"github.com/wpd-io/wpd/internal/admission/idlelogs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/gc/repack"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
)

// TestMain lowers the sizes at which structures are split or merged, so that the few logs of a seed reach them.
func TestMain(m *testing.M) {
	testenv.Prepare()
	indexstore.Limits = indexstore.Sizes{Whole: 400, Block: 200, RowPart: 1200, StatePart: 1200}
	repack.Limits = repack.Tiers{LooseFragments: 3 * cutFragments, Growth: 3, Runs: 3, MergeRows: 400, WindowBytes: 2000}
	shardlog.PartBytes = 200
	idlelogs.IdleLimits = idlelogs.IdlePolicy{Resident: 1, Sweep: 300 * time.Millisecond, Idle: 5 * time.Second, PerChain: 2}
	m.Run()
}
