package memory

import (
	"math"
	"os"
)

// PrepareClient keeps a command that has dialled a server within so many bytes, unless GOMEMLIMIT says otherwise. As with
// Prepare, the limit rises with memory that is in use.
func PrepareClient(total int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		setBounds(bounds{floor: total - outsideHeap, ceiling: math.MaxInt64})
	}
}
