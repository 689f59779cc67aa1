package logcall

import (
	"math"

	"github.com/wpd-io/wpd/wal/api"
)

// KnownTail is the level for a caller to whom a tail that is too low does no harm, and who must not wait for a take-over.
func KnownTail() api.Level { return api.Level{MaxLag: math.MaxInt64} }
