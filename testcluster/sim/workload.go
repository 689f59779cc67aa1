package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
)

const (
	roundSpan       = 10 * time.Minute // at most, of one round of a workload
	roundPause      = time.Second      // at most, between two rounds of a workload that runs alone
	stormRoundPause = 3 * time.Minute  // and of one in storms
	takeoverPause   = 6 * time.Second  // at most, between two takeovers beside a workload

	roundsMax = 200 // of a run alone, which goes on until it has shown all that it must

	siteTakeovers = "takeovers" // a key of Result.Space
)

// round is one turn of a workload. It fails the run where a rule is broken, and returns an error if it could not go on.
type round func(ctx context.Context, rnd *rand.Rand) error

// workload is a client with rules about what it may observe.
type workload struct {
	name string
	// shows are keys of Result.Space. A run alone fails unless each was counted.
	shows []string
	// rounds is how many a run alone takes at least.
	rounds int
	// configure changes the instances of a run alone. It may be nil.
	configure func(*world, *node.Config)

	// A workload has one of the following. One that only needs a client runs beside takeovers, and also in storms.
	withClient func(*world, *wpd.Client) round
	withSite   func(*site) round
}

var workloads = []workload{
	sharedWriters,
	keptValues,
	orderedCalls,
	forksAtSnapshots,
	refusedBatches,
	lostObjects,
	recreatedNames,
	supersededCalls,
	shortLives,
}

// startWorkloads starts the workloads that take part in storms. They run until ctx ends.
func (w *world) startWorkloads(ctx context.Context, all *sync.WaitGroup) {
	client := w.Dial("workloads")
	for i, x := range workloads {
		if x.withClient == nil {
			continue
		}
		play := x.withClient(w, client)
		rnd := rand.New(rand.NewPCG(w.seed, 1<<57|uint64(i)))
		all.Go(func() {
			for sleepUpTo(ctx, rnd, stormRoundPause) {
				err := play(ctx, rnd)
				if err != nil && ctx.Err() == nil && !excused(err) {
					w.Errorf("%s: %v", x.name, err)
				}
			}
		})
	}
}

// runAlone runs a workload on a stateless node whose store and network have no faults. It is to be called in a bubble.
func (x workload) runAlone(t testcluster.TB, seed uint64, result *Result) {
	s := newSite(newWorld(t, seed, result), x.configure)
	ctx, cancel := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer func() {
		cancel()
		background.Wait()
		s.closing.Wait()
		result.Events = s.told()
		result.Time = time.Since(s.start)
	}()
	var play round
	if x.withClient != nil {
		play = x.withClient(s.world, s.client)
		background.Go(func() { s.takeOverAtRandom(ctx, rand.New(rand.NewPCG(seed, 1))) })
	} else {
		play = x.withSite(s)
	}
	rnd := rand.New(rand.NewPCG(seed, 0))
	for n := 0; n < x.rounds || s.lacks(x.shows) != "" && !t.Failed(); n++ {
		if n == roundsMax {
			t.Fatalf("%d rounds have had no %s", n, s.lacks(x.shows))
		}
		limited, stop := context.WithTimeout(ctx, roundSpan)
		err := play(limited, rnd)
		hung := limited.Err() != nil
		stop()
		takenOver := x.withClient != nil && excused(err) && !hung
		if err != nil && !takenOver {
			t.Fatalf("round %d: %v", n, err)
		}
		sleepUpTo(ctx, rnd, roundPause)
	}
}

// lacks returns one of the keys of Result.Space that was never counted, or "".
func (w *world) lacks(keys []string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		if w.result.Space[key] == 0 {
			return key
		}
	}
	return ""
}

// siteHosts is on how many hosts the instances of a site take turns. A further host is for a read-only instance.
const siteHosts = 2

// site is a stateless node for one workload.
type site struct {
	*world
	client  *wpd.Client // dialled
	serving int         // the host of the newest instance
}

func newSite(w *world, change func(*world, *node.Config)) *site {
	w.stateless = true
	w.startCluster(1, func(i int, c *node.Config) {
		c.Stateless = i < siteHosts
		c.ReadOnly = !c.Stateless
		c.DataDir = ""
		c.Cluster = node.Cluster{}
		c.Log = wal.Settings{Window: 4, FragmentBytes: 64 << 10, CutFragments: 4 * cutFragments}
		c.GC = node.GCConfig{Interval: 10 * time.Second, CompactionDelay: time.Second}
		c.Encryption.NewLogs = w.encryptsAll()
		if change != nil {
			change(w, c)
		}
	})
	w.Node(0).Kill()
	s := &site{world: w, serving: w.Add()}
	s.client = w.Dial("workload")
	return s
}

// startNext starts an instance on the idle host. It returns the host of the one before, which it leaves as it is.
func (s *site) startNext() (old *testcluster.Node, _ error) {
	old = s.Node(s.serving)
	s.serving = (s.serving + 1) % siteHosts
	s.logf("an instance starts on %s", name(s.serving))
	if err := s.Node(s.serving).Start(s.Context()); err != nil {
		return nil, fmt.Errorf("start an instance on %s: %w", name(s.serving), err)
	}
	s.did(siteTakeovers, 1)
	return old, nil
}

// takeOver replaces the instance, which is killed, closed, or superseded while it runs.
func (s *site) takeOver(rnd *rand.Rand) error {
	switch old := s.Node(s.serving); rnd.IntN(3) {
	case 0:
		old.Kill()
	case 1:
		if err := old.Stop(); err != nil {
			return fmt.Errorf("close the instance on %s: %w", old.Name, err)
		}
	}
	old, err := s.startNext()
	if err == nil {
		old.Kill()
	}
	return err
}

func (s *site) takeOverAtRandom(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, takeoverPause) {
		if err := s.takeOver(rnd); err != nil {
			s.Errorf("%v", err)
			return
		}
	}
}

// randomBytes returns data that does not compress.
func randomBytes(rnd *rand.Rand, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(rnd.Uint32())
	}
	return data
}

// readData returns the data of a read's entries, as far as it got.
func readData(ctx context.Context, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (all []string, _ error) {
	for e, err := range log.Read(ctx, from, opts...) {
		if err != nil {
			return all, err
		}
		all = append(all, string(e.Data))
	}
	return all, nil
}

// terms opens the exclusive Writers of one log. Their terms rise, so that an open which a fault has delayed fences no later one.
type terms struct{ last uint32 }

func (t *terms) open(ctx context.Context, log *wpd.Log, opts ...wpd.WriterOption) (*wpd.Writer, error) {
	t.last++
	return log.Writer(ctx, append(opts, wpd.ExclusiveAt(t.last))...)
}

// closeLater closes a Writer whose appends have told their outcomes.
func (w *world) closeLater(out *wpd.Writer) {
	w.closing.Go(func() { _ = out.Close() }) // it has its own deadline
}
