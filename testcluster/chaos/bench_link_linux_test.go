package chaos

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
)

var (
	linkSpan  = flag.Duration("link-span", 20*time.Second, "how long the BenchmarkLink benchmarks measure; the store keeps all that the link carries in memory")
	linkQueue = flag.Duration("link-queue", 1200*time.Millisecond, "how long the queue of the link in the BenchmarkLink benchmarks takes to empty")
)

const (
	// linkWarmUp is how long a bulk load runs before the measurement, so that the node has found the bottleneck.
	linkWarmUp = 40 * time.Second
	bulkEntry  = 64 << 10
)

// linkTrial is one round of a benchmark: a node with default settings, whose S3 client reaches the model of S3
// through a relay. Bulk and quiet logs have a client each.
type linkTrial struct {
	*trial
	link *relay
	bulk *wpd.Client
}

func newLinkTrial(b *testing.B) *linkTrial {
	t := new(linkTrial)
	t.trial = newTrial(b, 1, func(cl *cluster) {
		direct := cl.seen
		cl.seen = func(i int) string {
			url := direct(i)
			_, addr, _ := strings.Cut(url, "endpoint=http://")
			addr, _, _ = strings.Cut(addr, "&")
			t.link = startRelay(b, addr)
			return strings.Replace(url, addr, t.link.listener.Addr().String(), 1)
		}
	})
	var err error
	t.bulk, err = wpd.Dial(b.Context(), t.nodes[0].grpc)
	require.NoError(b, err)
	return t
}

// onLinks runs the rounds of a benchmark on links of 5, 20 and 100 MB/s.
func onLinks(b *testing.B, round func(t *linkTrial, rate float64, r rounds)) {
	for _, megabytes := range []int{5, 20, 100} {
		b.Run(fmt.Sprint(megabytes, "MBps"), func(b *testing.B) {
			r := make(rounds)
			for b.Loop() {
				t := newLinkTrial(b)
				round(t, float64(megabytes)*1e6, r)
				timeouts, _ := t.tryMetric(0, "wpd_blobstore_requests_total", `result="timeout"`) // absent until the first
				r.add("timeouts", timeouts)
				t.end()
			}
			r.report(b)
		})
	}
}

func (t *linkTrial) end() {
	require.NoError(t.t, t.bulk.Close())
	t.finish()
}

func (t *linkTrial) newWriter(client *wpd.Client, name string, config wpd.LogConfig) (*wpd.Log, *wpd.Writer) {
	log, err := client.Create(t.t.Context(), name, config)
	require.NoError(t.t, err)
	w, err := log.Writer(t.t.Context())
	require.NoError(t.t, err)
	return log, w
}

func randomEntry(bytes int) wpd.Entry {
	data := make([]byte, bytes)
	rand.Read(data)
	return wpd.Entry{Data: data}
}

// timeCalls starts call i after i times every, until ctx ends. It returns the sorted times of all, in seconds. A slow
// call does not delay the next, so it cannot hide those that would have been slow too.
func (t *linkTrial) timeCalls(ctx context.Context, every time.Duration, call func(i int) error) (times []float64) {
	var mu sync.Mutex
	var calls errgroup.Group
	for i := 0; retry.Sleep(ctx, every) == nil; i++ {
		calls.Go(func() error {
			began := time.Now()
			err := call(i)
			mu.Lock()
			defer mu.Unlock()
			times = append(times, time.Since(began).Seconds())
			return err
		})
	}
	require.NoError(t.t, calls.Wait())
	require.NotEmpty(t.t, times)
	slices.Sort(times)
	return times
}

// BenchmarkLinkBulkAppends times a quiet log's appends beside two bulk writers that fill the link, and measures how
// much of the link those get.
func BenchmarkLinkBulkAppends(b *testing.B) {
	onLinks(b, func(t *linkTrial, rate float64, r rounds) {
		ctx := t.t.Context()
		quiet, err := t.logs[0].Writer(ctx)
		require.NoError(t.t, err)
		t.link.shape(rate, *linkQueue)
		writing, stop := context.WithCancel(ctx)
		defer stop()
		var logs []*wpd.Log
		var writers errgroup.Group
		for i := range 2 {
			log, w := t.newWriter(t.bulk, fmt.Sprint("bulk-", i), wpd.LogConfig{})
			logs = append(logs, log)
			writers.Go(func() error {
				for entry := randomEntry(bulkEntry); writing.Err() == nil; {
					w.AppendAsync(ctx, entry) // Close has the outcome
				}
				return w.Close()
			})
		}
		stored := func() (bytes float64) {
			for _, log := range logs {
				tail, err := log.Tail(ctx)
				require.NoError(t.t, err)
				bytes += float64(tail) * bulkEntry
			}
			return bytes
		}

		time.Sleep(linkWarmUp)
		began := time.Now()
		before := stored()
		measuring, cancel := context.WithTimeout(ctx, *linkSpan)
		defer cancel()
		times := t.timeCalls(measuring, 50*time.Millisecond, func(int) error {
			_, err := quiet.Append(ctx, []byte("a commit"))
			return err
		})
		r.add("bulk÷link", (stored()-before)/time.Since(began).Seconds()/rate)
		r.add("quiet-p50-s", times[len(times)/2])
		r.add("quiet-p99-s", times[len(times)*99/100])

		stop()
		t.link.shape(0, 0)
		require.NoError(t.t, writers.Wait())
		require.NoError(t.t, quiet.Close())
	})
}

// BenchmarkLinkColdReplay replays a log from a node that has just started, and times reads of other logs' only entries
// beside that. The log takes the link linkWarmUp and -link-span.
func BenchmarkLinkColdReplay(b *testing.B) {
	const smallReads = 20
	onLinks(b, func(t *linkTrial, rate float64, r rounds) {
		ctx := t.t.Context()
		var small []*wpd.Log
		for i := range smallReads {
			log, err := t.client.Create(ctx, fmt.Sprint("small-", i), wpd.LogConfig{})
			require.NoError(t.t, err)
			require.NoError(t.t, appendOnce(ctx, log))
			small = append(small, log)
		}
		history, w := t.newWriter(t.bulk, "history", wpd.LogConfig{})
		entries := int(rate * (linkWarmUp + *linkSpan).Seconds() / bulkEntry)
		entry := randomEntry(bulkEntry)
		for range entries {
			w.AppendAsync(ctx, entry) // Close has the outcome
		}
		require.NoError(t.t, w.Close())
		t.stop(0)
		t.start(0)
		for _, log := range append(small, history) { // both clients have connected again after this
			_, err := log.Tail(ctx, wpd.Linearizable())
			require.NoError(t.t, err)
		}

		t.link.shape(rate, *linkQueue)
		began := time.Now()
		var took time.Duration
		read := 0
		var replay errgroup.Group
		replay.Go(func() error {
			for _, err := range history.Read(ctx, wpd.Earliest) {
				if err != nil {
					return err
				}
				read++
			}
			took = time.Since(began)
			return nil
		})
		time.Sleep(linkWarmUp)
		// The reads end before the replay can, and no log is read twice.
		every := *linkSpan / (smallReads + 2)
		measuring, cancel := context.WithTimeout(ctx, every*smallReads+every/2)
		defer cancel()
		times := t.timeCalls(measuring, every, func(i int) error {
			_, err := small[i].Get(ctx, 1)
			return err
		})
		require.NoError(t.t, replay.Wait())
		require.Equal(t.t, entries, read)
		r.add("replay÷link", float64(entries)*bulkEntry/took.Seconds()/rate)
		r.add("small-read-p50-s", times[len(times)/2])
		r.add("small-read-max-s", times[len(times)-1])
	})
}

// BenchmarkLinkForgottenConnections has a gateway forget at least 40 idle connections to the bucket. It then appends
// until that has been quick for quickFor, and reports the longest append, and the time that slow ones took in all.
func BenchmarkLinkForgottenConnections(b *testing.B) {
	const idle = 40
	r := make(rounds)
	for b.Loop() {
		t := newLinkTrial(b)
		ctx := b.Context()
		quiet, err := t.logs[0].Writer(ctx)
		require.NoError(b, err)
		// Dedicated logs have a create each, and so need a connection each.
		var writers []*wpd.Writer
		for i := range idle {
			_, w := t.newWriter(t.bulk, fmt.Sprint("dedicated-", i), wpd.LogConfig{Dedicated: true})
			writers = append(writers, w)
		}
		t.await("the node to open its connections", func() bool {
			for _, w := range writers {
				w.AppendAsync(ctx, wpd.Entry{Data: []byte("a burst")}) // Flush has the outcome
			}
			for _, w := range writers {
				require.NoError(b, w.Flush(ctx))
			}
			return t.link.open() >= idle
		})
		time.Sleep(time.Second) // the last hedges end

		r.add("forgotten", float64(t.link.open()))
		used := t.link.forget()
		var longest, stalled time.Duration
		for lastSlow := time.Now(); time.Since(lastSlow) < quickFor; {
			began := time.Now()
			limited, cancel := context.WithTimeout(ctx, 20*time.Minute)
			_, err := quiet.Append(limited, []byte("a commit"))
			cancel()
			require.NoError(b, err)
			took := time.Since(began)
			longest = max(longest, took)
			if took >= slowAppend {
				stalled += took
				lastSlow = time.Now()
			}
		}
		require.Positive(b, used(), "no request took a forgotten connection")
		r.add(longestAppend, longest.Seconds())
		r.add("stalled-s", stalled.Seconds())
		for _, w := range append(writers, quiet) {
			require.NoError(b, w.Close())
		}
		t.end()
	}
	r.report(b)
}
