package memory

import (
	"math"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/internal/base/uncleared"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal"
)

// Overhead is what a node at full speed needs beyond its buffer and its
// cache: clients' batches in flight, what readers have fetched ahead, raft, and
// the garbage that waits for its collector. With the default limits it keeps
// the process, the program's own text included, below 400 MiB.
const Overhead = 152 << 20

// ballast is never touched, and so takes addresses only. Go collects garbage once there is as
// much of it as of what is in use, which is a dozen MiB in a node that has little to do, and in
// a command that asks one. With this, so much more may gather. It is guarded by softLimit.mu.
var ballast []byte

const (
	// NodeBallast is for a few hundred calls a second: they had a server collect every
	// second, and each time calls waited for some ms (wpd bench siege).
	NodeBallast = 16 << 20
	// ClientBallast is for a client that reads as fast as a server sends: 500 MB/s had the client
	// collect a hundred times a second, and it reads a third more without that.
	ClientBallast = 32 << 20
)

// TakeBallast allocates the ballast once. It cannot use make, which would clear it, and so touch
// it, whenever it begins in memory that was in use before.
func TakeBallast(bytes int) {
	softLimit.mu.Lock()
	defer softLimit.mu.Unlock()
	if ballast == nil {
		ballast = uncleared.Bytes(bytes)
	}
}

// hugePages are asked for once: the advice stays with the addresses, and giving it forces a collection.
var hugePages sync.Once

// PrepareBuffers asks for huge pages for a command that is about to fill buffers of so many bytes.
func PrepareBuffers(bytes int64) { hugePages.Do(func() { preferHugePages(bytes) }) }

// Prepare tells Go's runtime how much memory the process should stay
// below, unless GOMEMLIMIT says so: without it, garbage would be as large as
// what is in use. And it asks for huge pages for that much. The buffer of journal logs is
// added once it is used: garbage would fill it in a node that has none. The limit rises
// with what no setting bounds, such as the metadata.
func Prepare(c *wal.Settings) { PrepareWithin(c, 0) }

// outsideHeap is what Go's limit must leave of the process's: the program's text, and what the
// kernel holds for its sockets.
const outsideHeap = 80 << 20

// PrepareWithin is Prepare for a process that may use so many bytes in all; 0: any number.
func PrepareWithin(c *wal.Settings, total int64) {
	TakeBallast(NodeBallast)
	ceiling := int64(math.MaxInt64)
	if total != 0 {
		ceiling = max(total-outsideHeap, total/2)
		memlimit.Set(&memlimit.Limit{
			Total: total, InUseMax: inUseMax(*c, ceiling), InUse: inUseWithoutBallast, Refused: measureAgain,
			Logs: forLogs(*c, total, ceiling),
		})
		if resident := logbudget.Resident(forLogs(*c, total, ceiling)); resident < logbudget.IdleLimits.Resident {
			logbudget.IdleLimits.Resident = resident
		}
	}
	hugePages.Do(func() { preferHugePages(min(Limit(*c), ceiling)) })
	if os.Getenv("GOMEMLIMIT") == "" {
		c.OnJournalBuffer = func(bytes int64) { setBounds(bounds{floor: Limit(*c) + bytes, ceiling: ceiling}) }
		c.OnJournalBuffer(0)
	}
}

// inUseMax leaves a quarter of the memory beside the cache for garbage, and for buffers that fill later.
// A cache fills and stays full, so a large one must not count as a shortage.
func inUseMax(c wal.Settings, ceiling int64) int64 {
	return ceiling - (ceiling-cacheThatFits(c, ceiling))/4
}

func forLogs(c wal.Settings, total, ceiling int64) int64 {
	return logbudget.BytesFor(total, ceiling, cacheThatFits(c, ceiling), Limit(c))
}

func cacheThatFits(c wal.Settings, ceiling int64) int64 {
	c = c.WithDefaults()
	return max(min(c.CacheBytes, ceiling-c.BufferBytes-Overhead), 0)
}

// Limit derives the limit from those of buffer and cache.
func Limit(c wal.Settings) int64 {
	c = c.WithDefaults()
	return c.BufferBytes + max(c.CacheBytes, 0) + Overhead
}

func inUseWithoutBallast() int64 {
	softLimit.mu.Lock()
	unused := int64(len(ballast))
	softLimit.mu.Unlock()
	return max(bytesInUse()-unused, 0)
}

var collections = rate.Sometimes{Interval: 10 * time.Second}

// measureAgain starts a collection now and then. Only a collection measures the memory in use, and a node
// that refuses its clients may allocate too little to cause one.
func measureAgain() { collections.Do(func() { go runtime.GC() }) }
