package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// storeSpeed describes a store whose requests do not delay each other.
type storeSpeed struct {
	Small, Large time.Duration // the median latencies, without the transfer
	LargeBytes   int64
	Rate         int64 // of one connection
}

func randomSpeed(rnd *rand.Rand) storeSpeed {
	latencies := []time.Duration{5, 15, 40, 80, 150, 240, 400}
	s := storeSpeed{LargeBytes: 64 << 10 << rnd.IntN(7), Rate: 20e6 * (1 + rnd.Int64N(5))}
	s.Small = latencies[rnd.IntN(len(latencies))] * time.Millisecond
	s.Large = max(s.Small, latencies[rnd.IntN(len(latencies))]*time.Millisecond)
	return s
}

// speedChangeEvery is how long a freeStore keeps each of its speeds.
const speedChangeEvery = 4 * time.Second

// freeStore has no bottleneck. Its latencies have the spread of the model of S3. They depend on the seed and on a
// request's number, so that two nodes meet the same tail.
type freeStore struct {
	blobstore.Raw
	seed     uint64
	speeds   []storeSpeed
	began    time.Time
	requests atomic.Uint64 // that are not small
}

func (s *freeStore) serve(ctx context.Context, bytes int64) error {
	speed := s.speeds[int(time.Since(s.began)/speedChangeEvery)%len(s.speeds)]
	latency := speed.Small
	if bytes >= speed.LargeBytes {
		latency = speed.Large
	}
	if bytes > link.SmallBytes {
		spread := cloudmodel.S3().Create
		drawn := spread.Draw(rand.New(rand.NewPCG(s.seed, s.requests.Add(1))))
		latency = time.Duration(float64(latency) * float64(drawn) / float64(spread.P50))
	}
	for bytes > 0 {
		step := min(bytes, 128<<10)
		bytes -= step
		if moved := storecall.ProgressOf(ctx).Moved; moved != nil {
			moved(int(step))
		}
		if err := retry.Sleep(ctx, time.Duration(step*int64(time.Second)/speed.Rate)); err != nil {
			return err
		}
	}
	return retry.Sleep(ctx, latency)
}

func (s *freeStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := s.serve(ctx, blobstore.Size(parts)); err != nil {
		return err
	}
	return s.Raw.Create(ctx, key, parts)
}

func (s *freeStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Raw.ReadRange(ctx, key, offset, length)
	if err := s.serve(ctx, int64(len(data))); err != nil {
		return nil, 0, err
	}
	return data, size, err
}

// freeOutcome is what a load has cost.
type freeOutcome struct {
	took, longest time.Duration
	requests      uint64
}

// run starts a node on the store, with or without a link, and measures a load that returns its longest wait.
func (s *freeStore) run(t *testing.T, dir string, withLink bool, load func(*linkedNode) time.Duration) (o freeOutcome) {
	s.began = time.Now()
	// A local store has no link, and hedges only if it is told to.
	bucket := blobstore.NewAt(s, blobstore.Place{Local: !withLink}, blobstore.Options{HedgePercent: 15})
	directions := link.Of(bucket)
	require.Equal(t, withLink, directions.Up != nil)
	opened, err := node.Open(t.Context(), node.Config{DataDir: dir, NoSync: true, Store: bucket})
	require.NoError(t, err)
	s.requests.Store(0)
	start := time.Now()
	runBeside(0, func() {
		o.longest = load(&linkedNode{TB: t, Node: opened})
		o.took = time.Since(start)
	}, time.Second, func(int) {
		if directions.Up.State().Full || directions.Down.State().Full {
			t.Errorf("the link counts as full after %v", time.Since(start))
		}
	})
	o.requests = s.requests.Load()
	require.NoError(t, opened.Close())
	require.NoError(t, bucket.Close())
	return o
}

const freeEntryBytes = 512 << 10

// appendSteadily appends 40 MiB/s.
func (n *linkedNode) appendSteadily(span time.Duration) (longest time.Duration) {
	w, closeWriter := n.newWriter("steady")
	defer closeWriter()
	entry := make([]byte, freeEntryBytes)
	return runBeside(0, func() { time.Sleep(span) }, time.Second/80, func(int) {
		_, err := w.Append(n.Context(), entry)
		require.NoError(n, err)
	}).percentile(100)
}

// replayBulk reads the logs of appendBeside at the same time.
func (n *linkedNode) replayBulk(logs int, bytes int64) (longest time.Duration) {
	var mu sync.Mutex
	var readers sync.WaitGroup
	for i := range logs {
		readers.Go(func() {
			log, err := n.Client().Log(n.Context(), fmt.Sprint("bulk", i))
			require.NoError(n, err)
			last := time.Now()
			for entry, err := range log.Read(n.Context(), wpd.Earliest) {
				require.NoError(n, err)
				mu.Lock()
				longest = max(longest, time.Since(last))
				bytes -= int64(len(entry.Data))
				mu.Unlock()
				last = time.Now()
			}
		})
	}
	readers.Wait()
	require.Zero(n, bytes)
	return longest
}

// freeLoads are run in this order on one store, each by a node that has just started.
var freeLoads = [...]struct {
	name string
	run  func(*linkedNode) (longest time.Duration)
}{
	{"four imports", func(n *linkedNode) time.Duration { return n.appendBeside(240<<20, 4, freeEntryBytes).percentile(100) }},
	{"their replay", func(n *linkedNode) time.Duration { return n.replayBulk(4, 240<<20) }},
	{"a steady load", func(n *linkedNode) time.Duration { return n.appendSteadily(10 * time.Second) }},
}

// freeTotals sums the outcomes of several seeds, for each load.
type freeTotals [len(freeLoads)]freeOutcome

func (sums *freeTotals) add(t *testing.T, speeds []storeSpeed, seed uint64, withLink bool) {
	bubble.Test(t, func(t *testing.T) {
		s := &freeStore{Raw: blobtest.NewMem(), seed: seed, speeds: speeds}
		dir := t.TempDir()
		for i, load := range freeLoads {
			o := s.run(t, dir, withLink, load.run)
			sums[i].took += o.took
			sums[i].longest += o.longest
			sums[i].requests += o.requests
		}
	})
}

// worseThan lists the loads that miss a bound.
func (sums *freeTotals) worseThan(t *testing.T, reference freeTotals) (loads []string) {
	for i, o := range sums {
		throughput := reference[i].took.Seconds() / o.took.Seconds()
		requests := float64(o.requests) / float64(reference[i].requests)
		wait := o.longest.Seconds() / reference[i].longest.Seconds()
		t.Logf("%s: throughput × %.2f, requests × %.2f, longest wait × %.2f", freeLoads[i].name, throughput, requests, wait)
		if throughput < 0.9 || requests > 1.3 || wait > 2 {
			loads = append(loads, freeLoads[i].name)
		}
	}
	return loads
}

// A node is compared with one that has no link, on fake time. A load has few requests, and the order of goroutines
// decides which of them meets the tail. So a store that misses a bound gets more seeds, and the sums of all count.
func TestFreeLinkIsNotSlowed(t *testing.T) {
	const ms, seedsMax = time.Millisecond, 24
	stores := [][]storeSpeed{
		{{Small: 150 * ms, Large: 150 * ms, Rate: 80e6}},
		{{Small: 40 * ms, Large: 400 * ms, LargeBytes: 1 << 20, Rate: 80e6}},
		{{Small: 250 * ms, Large: 250 * ms, Rate: 3e6}}, // on another continent, where a fragment takes 3 s
	}
	for seed := range uint64(testenv.Pick(testenv.Scale(0, 6), 48)) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		speeds := []storeSpeed{randomSpeed(rnd), randomSpeed(rnd), randomSpeed(rnd)}
		stores = append(stores, speeds[seed%3:])
	}
	for i, speeds := range stores[:testenv.Scale(2, len(stores))] {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			var with, without freeTotals
			for n := range seedsMax {
				seed := uint64(i*seedsMax + n)
				without.add(t, speeds, seed, false)
				with.add(t, speeds, seed, true)
				if len(with.worseThan(t, without)) == 0 {
					return
				}
			}
			t.Errorf("the link slows %q on %+v", with.worseThan(t, without), speeds)
		})
	}
}
