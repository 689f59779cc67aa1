package workloads

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The setups.
const (
	stateless = "stateless" // one stateless node, which the program dials
	embedded  = "embedded"  // one stateless node in the program's process
	cluster   = "cluster"   // three nodes
)

// options are the size and the circumstances of one run.
type options struct {
	age      time.Duration
	setup    string
	latency  time.Duration // of the median GET; 0: as the model has it
	seed     uint64
	restarts int // negative: the program's default
	logs     int // of the event store
	probes   int // how many single reads of the event store each figure rests on
	bulkMB   int // that bulk imports

	events int           // of the average log, when readmodel begins to read
	away   time.Duration // for which readmodel's follower stops; its other measurements take a fifth or a tenth as long
}

// hourlyRestarts returns the number of restarts that leaves at most an hour between two.
func (o options) hourlyRestarts() int { return int((o.age - 1) / time.Hour) }

var flags options

func TestMain(m *testing.M) {
	flag.DurationVar(&flags.age, "age", 0, "how long the programs of TestLong run, for example 4h")
	flag.StringVar(&flags.setup, "setup", stateless, "stateless, embedded (stateless, without gRPC) or cluster (three nodes)")
	flag.DurationVar(&flags.latency, "latency", 0, "slows all requests to the store equally, so that the median GET takes this long")
	flag.Uint64Var(&flags.seed, "seed", 1, "seed of the store, the network and the programs")
	flag.IntVar(&flags.restarts, "restarts", -1, "how often a node is killed while a program runs (default: depends on the program)")
	flag.IntVar(&flags.logs, "logs", 30_000, "how many logs the event store has")
	flag.IntVar(&flags.probes, "probes", 100, "how many single reads of the event store each figure rests on")
	flag.IntVar(&flags.events, "events", 20, "how many events readmodel appends to the average log within -age")
	flag.DurationVar(&flags.away, "away", 10*time.Minute, "for how long the follower of readmodel stops")
	flag.IntVar(&flags.bulkMB, "bulk", 1000, "how many MB bulk imports")
	testenv.Prepare()
	os.Exit(m.Run())
}

// A program runs in a bubble, and returns its figures.
type program func(*testing.T, options) figures

var programs = []struct {
	name string
	run  program
}{
	{"database", runDatabaseOnBucket},
	{"journals", runDatabaseOnJournals},
	{"queue", runQueue},
	{"events", runEventStore},
	{"readmodel", runReadModel},
	{"chat", runChatWithoutBudget},
	{"budget", runChatWithBudget},
	{"bulk", runBulk},
	{"churn", runChurn},
}

func TestLong(t *testing.T) {
	if flags.age <= 0 {
		t.Skip("needs -age")
	}
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { p.run(t, flags) })
		})
	}
}
