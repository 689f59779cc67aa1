package notice

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// Outage tells of an outage once, however many partitions meet it.
type Outage struct {
	Streams output.Streams
	last    atomic.Int64 // when a partition last met it, in seconds since 1970
}

// Unavailable reports an outage, unless a partition has met one in the last 30 seconds.
func (n *Outage) Unavailable(err error) {
	if now := time.Now().Unix(); now-n.last.Swap(now) > 30 {
		fmt.Fprintf(n.Streams.Err, "%s: %v; trying on\n", n.Streams.Command, err)
	}
}
