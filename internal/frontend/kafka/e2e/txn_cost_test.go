package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// These tests give figures of docs/reference/benchmarks.md. Their time is fake, so the machine does not matter.

func TestCostInRoundTrips(t *testing.T) {
	const trip = 25 * time.Millisecond
	near := testcluster.Link{Delay: 50 * time.Microsecond}
	inWorld(t, 1, nil, func(w *world) {
		for _, kind := range []blobtest.Kind{blobtest.Create, blobtest.Read} {
			w.Node(0).Faults.Add(blobtest.Fault{Kind: kind, Delay: trip})
		}
		w.timeTransactions(21, func(version int, pause, median time.Duration) {
			trips := float64(median) / float64(trip)
			w.Logf("version %d, %v between transactions: %.2f round trips", version, pause, trips)
			// Four or three writes, of which two or one wait half a trip for the next fragment.
			require.Less(w, trips, []float64{5.1, 3.6}[version-1])
			require.Greater(w, trips, 3.0, "the bucket's delay had no effect")
		})
	}, testcluster.WithLinks(near, near))
}

func likeS3(raw blobstore.Raw) blobstore.Raw { return blobtest.LikeS3(raw, 1) }

func TestCostOnProfile(t *testing.T) {
	testenv.FullOnly(t, "it only measures")
	near := testcluster.Link{Delay: 50 * time.Microsecond}
	inWorld(t, 1, nil, func(w *world) {
		w.timeTransactions(201, func(version int, pause, median time.Duration) {
			w.Logf("version %d, %v between transactions: %v", version, pause, median)
			require.Greater(w, median, 2*cloudmodel.S3().Create.P50, "the profile had no effect")
		})
	}, testcluster.WithLinks(near, near), testcluster.WithHedging(), testcluster.WithStoreWrapper(likeS3))
}

// timeTransactions reports the median time of transactions that consume a record, produce it to 8 partitions and
// commit with its offset: for each version of KIP-890, without and with a pause between them.
func (w *world) timeTransactions(rounds int, report func(version int, pause, median time.Duration)) {
	w.CreateTopic("out", 8)
	w.findGroup()
	conn, partitions := w.Conn(0), []int32{0, 1, 2, 3, 4, 5, 6, 7}
	for i := range rounds {
		must(conn.Produce("t", 0, recordtest.Encode(0, recordtest.Values(fmt.Sprint(i))...)))
	}
	for _, version := range []int{1, 2} {
		p := kafkatest.TxnRequests{ID: "x", Topic: "out", Implicit: version == 2}
		do := func(req kmsg.Request) { w.ok(p.Take(must(conn.Do(req)))) }
		do(p.Init(time.Minute))
		for _, pause := range []time.Duration{0, 100 * time.Millisecond} {
			var times []time.Duration
			for offset := range int64(rounds) {
				began := time.Now()
				values, _ := consume(conn.Fetch("t", 0, offset).RecordBatches, offset)
				if !p.Implicit {
					do(p.AddPartitions(partitions...))
				}
				do(p.Produce(values[0], partitions...))
				if !p.Implicit {
					do(p.AddGroup("g"))
				}
				do(p.Offset("g", 0, offset+1))
				do(p.End(true))
				times = append(times, time.Since(began))
				time.Sleep(pause)
			}
			slices.Sort(times)
			report(version, pause, times[rounds/2])
		}
	}
}

func TestCostInRaftCommits(t *testing.T) {
	const seconds = 5
	metrics := prometheus.NewRegistry()
	commits := func() (n float64) {
		for _, f := range must(metrics.Gather()) {
			if f.GetName() == "wpd_cluster_commits_total" {
				for _, m := range f.GetMetric() {
					n += m.GetCounter().GetValue()
				}
			}
		}
		return n
	}
	inWorld(t, 1, func(c *node.Config) { c.Registerer = metrics }, func(w *world) {
		producers := make([]producer, testenv.Pick(20, 1000))
		each := func(f func(int, *producer) error) {
			var g errgroup.Group
			for i := range producers {
				g.Go(func() error {
					time.Sleep(time.Duration(i) * time.Second / time.Duration(len(producers)))
					return f(i, &producers[i])
				})
			}
			w.ok(g.Wait())
		}
		commit := func(i int, p *producer) error { return errors.Join(p.send(int32(i%2), "x"), p.end(true)) }
		each(func(i int, p *producer) error {
			*p = producer{w: w, name: fmt.Sprint("id-", i), version: 2, timeout: time.Minute}
			p.ID, p.Epoch = -1, -1
			return errors.Join(p.init(), commit(i, p))
		})
		before, began := commits(), time.Now()
		require.Positive(w, before)
		for range seconds {
			each(commit)
		}
		w.Logf("%d transactions in %v: %v Raft commits", seconds*len(producers), time.Since(began), commits()-before)
		require.LessOrEqual(w, commits()-before, 2.0, "the chain may be cut meanwhile")
	})
}
