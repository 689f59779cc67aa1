package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/wal"
)

// benchConfig is what one benchmark is to do.
type benchConfig struct {
	kind string // append, read or tail
	name string // of the case, in the result

	bucket, dataDir string // of an embedded node; both empty: a temporary directory
	// open opens a server to run on, at addr; nil: a node is embedded.
	open func(ctx context.Context, c *benchConfig) (benchPlace, error)
	addr string
	keep bool // leave the logs on the server

	size      cmdline.ByteSize // of an entry
	bytes     cmdline.ByteSize // of all measured parts; 0: no bound
	entries   int64            // likewise
	duration  time.Duration    // likewise
	logs      int
	producers int
	inFlight  cmdline.ByteSize
	rate      float64 // entries/s of all producers; 0: as fast as it goes
	sync      bool
	warmup    time.Duration
	rounds    int
	delay     time.Duration
	jitter    time.Duration // of delay
	store     storeProfile  // in place of delay
	reuse     string
	seed      uint64
	profile   string // files for profiles of one measured part start with this; "": none
	compare   string // file with earlier results; "": none

	prices     []string // see requestbudget.PricesOf
	rawFastest bool     // look for rawAtOnce before the first round
	// rawAtOnce is how many raw requests at once the store serves fastest; 0: not
	// looked for, see window and readAhead.
	rawAtOnce int

	log wal.Settings
}

// key is what the result may be compared with.
func (c *benchConfig) key() benchKey {
	return benchKey{
		Case: c.name, Size: int64(c.size), Logs: c.logs, Producers: c.producers, Rate: c.rate, Sync: c.sync,
		DelayMs: c.delay.Seconds() * 1e3, StoreProfile: c.store.name,
	}
}

// window is how many large creates the raw limit has in flight.
func (c *benchConfig) window() int { return cmp.Or(c.rawAtOnce, int(max(c.log.Window, 1))) }

// smallBytes is the size of a small create of the raw limit: where one entry
// at a time counts, that of a fragment of one.
func (c *benchConfig) smallBytes() int {
	if c.sync || c.kind == "tail" {
		return min(smallBytes-1024+int(c.size), doctor.RawObjectBytesMax)
	}
	return smallBytes
}

// addStoreFlags adds the flags of an embedded node.
func (c *benchConfig) addStoreFlags(f *pflag.FlagSet) {
	f.StringVar(&c.bucket, "bucket", "", "directory or URL of the object store (default: a temporary directory)")
	f.StringVar(&c.dataDir, "data-dir", "", "data directory of the node (default: a temporary directory)")
	f.DurationVar(&c.delay, "delay", 0, "delay every create by this long, including the raw ones")
	f.DurationVar(&c.jitter, "jitter", 0, "vary the delay randomly by up to this much in either direction")
	c.store.addFlag(f)
	f.Uint32Var(&c.log.Window, "window", 8, "number of fragments in flight, and of concurrent raw creates")
	f.DurationVar(&c.log.FlushInterval, "flush-interval", 0, "minimum time between flushes, to save requests")
	f.Var((*cmdline.ByteSize)(&c.log.CacheBytes), "cache", "size of the node's cache (0: the node's default)")
	f.Uint64Var(&c.log.CutFragments, "cut-fragments", 0, "cut a segment after this many fragments (0: the node's default)")
	f.Uint64Var(&c.seed, "seed", 1, "random seed for the payloads and for --store-profile")
}

// nodeFlags are those of addStoreFlags that a server has of its own.
var nodeFlags = []string{"bucket", "data-dir", "delay", "jitter", storeProfileFlag, "flush-interval", "cache", "cut-fragments"}

// addPlaceFlags adds the flags that say where a benchmark runs.
func (c *benchConfig) addPlaceFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	c.addStoreFlags(f)
	addCompareFlag(f, &c.compare)
	f.Bool("embedded", true, "run a node in this process; with --embedded=false, use a server")
	f.StringSlice("addr", nil, "use the server at HOST:PORT (with --embedded=false, default $"+connect.AddrEnv+", or else "+connect.AddrDefault+")")
	connect.AddCredentialFlags(cmd)
	f.BoolVar(&c.keep, "keep", false, "keep the logs on the server instead of deleting them at the end")
}

func (c *benchConfig) addLoadFlags(f *pflag.FlagSet) {
	c.inFlight = 64 << 20
	f.Var(&c.size, "size", "entry size, at least 32 bytes")
	f.StringVar(&c.profile, "profile", "", "write the middle round's CPU profile to `FILE`.cpu, and a heap profile to FILE.heap")
	f.Var(&c.bytes, "bytes", "total bytes of entries in all rounds")
	f.Int64Var(&c.entries, "entries", 0, "total entries in all rounds; each round has at least one per log")
	f.DurationVar(&c.duration, "duration", 0, "total duration of the measured parts of all rounds")
	f.IntVar(&c.logs, "logs", 1, "number of logs, used in turn")
	f.IntVar(&c.rounds, "rounds", 5, "number of rounds; each measures wpd and the raw limit, and results are medians")
	f.BoolVar(&c.rawFastest, "raw-fastest", false, "measure the raw limit at the store's fastest concurrency, found by trial, instead of --window")
	requestbudget.AddPricesFlag(f, &c.prices)
	f.DurationVar(&c.warmup, "warmup", 500*time.Millisecond, "warm-up time for wpd and for the raw limit, before the first round")
}

// validate fills defaults and refuses what makes no sense.
func (c *benchConfig) validate() error {
	const sizeMax = fragment.EntryBytesMax
	switch {
	case c.size < payloadHeaderBytes || c.size > sizeMax:
		return fmt.Errorf("--size is %d; want %d to %d bytes", c.size, payloadHeaderBytes, sizeMax)
	case c.logs < 1 || c.logs > 100_000:
		return fmt.Errorf("--logs is %d; want 1 to 100,000", c.logs)
	case c.producers < 1 || c.producers > 10_000:
		return fmt.Errorf("--producers is %d; want 1 to 10,000", c.producers)
	case c.rounds < 1 || c.rounds > 1000:
		return fmt.Errorf("--rounds is %d; want 1 to 1,000", c.rounds)
	case c.entries < 0 || c.duration < 0 || c.warmup < 0 || c.delay < 0 || c.jitter < 0:
		return errors.New("a number or a time is negative")
	case c.store.given() && c.delay+c.jitter > 0:
		return errProfileAndDelay
	case c.rate < 0 || c.rate > 10e6:
		return fmt.Errorf("--rate is %v; want 0 to 10,000,000", c.rate)
	case c.rate > 0 && c.sync:
		return errors.New("--rate and --sync exclude each other")
	case c.kind == "tail" && (c.rate == 0 || c.logs != 1):
		return errors.New("tail wants a --rate, and one log")
	case c.kind == "read" && c.duration > 0:
		return errors.New("read takes --bytes or --entries, not --duration")
	case c.open != nil && c.log.Window > 64:
		return fmt.Errorf("--window is %d; a server makes 1 to 64 raw creates at once", c.log.Window)
	case c.inFlight < c.size:
		return fmt.Errorf("--in-flight is %v, less than one entry", &c.inFlight)
	case (c.bucket == "") != (c.dataDir == "") && !strings.HasPrefix(c.bucket, "mem:"):
		return errors.New("--bucket and --data-dir go together")
	}
	if _, err := requestbudget.PricesOf("", c.prices); err != nil {
		return err
	}
	if c.bytes == 0 && c.entries == 0 && c.duration == 0 {
		switch {
		case c.kind == "tail" || c.sync || c.rate > 0:
			c.duration = 5 * time.Second
		default:
			c.bytes = 256 << 20
		}
	}
	return nil
}

// quota is when a measured part ends: at the first of these that is not 0.
type quota struct {
	entries  int64
	duration time.Duration
}

// quotas returns what each round is to do.
func (c *benchConfig) quotas() []quota {
	total := c.entries
	if c.bytes > 0 {
		n := max(1, int64(c.bytes/c.size))
		if total == 0 || n < total {
			total = n
		}
	}
	rounds := int64(c.rounds)
	if total > 0 {
		rounds = max(1, min(rounds, total/int64(c.logs)))
	}
	quotas := make([]quota, rounds)
	for i := range quotas {
		quotas[i] = quota{entries: total / rounds, duration: c.duration / time.Duration(rounds)}
		if int64(i) < total%rounds {
			quotas[i].entries++
		}
	}
	return quotas
}
