package node_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests bound requests. They also log the figures of docs/reference/benchmarks.md, since a benchmark cannot run on fake time.

func percentiles(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("p50 %v, p99 %v", times[len(times)/2].Round(time.Millisecond), times[len(times)*99/100].Round(time.Millisecond))
}

func TestReadOnlyLagOnCloud(t *testing.T) {
	withReader(t, func(t *testing.T, _ *statelessBucket, writer, reader *instance) {
		w, err := writer.put(t, "a").Writer(t.Context())
		require.NoError(t, err)
		follower := followLog(t, reader.Client(), "a")
		log := openLog(t, reader.Client(), "a")
		random := rand.New(rand.NewPCG(1, 2))
		var sparse, linearizable []time.Duration
		for range testenv.Pick(50, 1000) {
			time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
			_, err := w.Append(t.Context(), []byte("entry"))
			require.NoError(t, err)
			acknowledged := time.Now()
			sparse = append(sparse, follower.next(t).at.Sub(acknowledged))
		}
		t.Logf("lag, an append now and then: %s", percentiles(sparse))

		lasts := testenv.Pick(3*time.Second, time.Minute)
		first, err := log.Tail(t.Context(), wpd.Linearizable())
		require.NoError(t, err)
		fragments := writer.Logs().Creates()
		reads := reader.faults.Count(blobtest.Read)
		acknowledged := make([]time.Time, lasts/(10*time.Millisecond))
		hundredPerSecond(t, lasts, func(int) error {
			lsn, err := w.Append(t.Context(), []byte("entry"))
			if err == nil {
				acknowledged[lsn-first] = time.Now()
			}
			return err
		})
		var steady []time.Duration
		for _, at := range acknowledged {
			steady = append(steady, follower.next(t).at.Sub(at))
		}
		perFragment := float64(reader.faults.Count(blobtest.Read)-reads) / float64(writer.Logs().Creates()-fragments)
		t.Logf("lag, 100 appends a second: %s; %.1f reads for each fragment", percentiles(steady), perFragment)
		require.Less(t, perFragment, 2.0, "a small fragment is read once")

		calls := testenv.Pick(20, 500)
		lists := reader.faults.Count(blobtest.List)
		for range calls {
			began := time.Now()
			_, err := log.Tail(t.Context(), wpd.Linearizable())
			require.NoError(t, err)
			linearizable = append(linearizable, time.Since(began))
		}
		t.Logf("a linearizable tail: %s", percentiles(linearizable))
		require.Less(t, reader.faults.Count(blobtest.List)-lists, calls*5/2, "two listings for each")
	})
}

func TestReadOnlyIdleCost(t *testing.T) {
	t.Parallel()
	cases := []struct {
		logs   int
		secure bool
	}{{30, true}, {0, false}, {1, false}}
	for _, c := range testenv.Scale(cases[:1], cases) {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			keyStore := blobtest.NewMem()
			keyRequests := blobtest.NewFaults(keyStore)
			var config node.Config
			if c.secure {
				b.config.Encryption = keysIn(keyStore)
				b.config.Encryption.NewLogs = true
				config.Encryption = keysIn(keyRequests)
				config.Auth.RootTokenFile = rootTokenFile(t)
			}
			writer := b.writer()
			writer.putMany(t, c.logs)
			_, _, err := writer.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Allow: []string{"read:*"}})
			require.NoError(t, err)
			reader := b.reader(config)
			for i := range 2 * c.logs {
				followLog(t, reader.Client(), fmt.Sprint("log-", i/2)).expect(t, "entry")
			}
			dollars := func() float64 {
				lists := reader.faults.Count(blobtest.List) + keyRequests.Count(blobtest.List)
				reads := reader.faults.Count(blobtest.Read) + keyRequests.Count(blobtest.Read)
				return float64(lists)*0.005/1000 + float64(reads)*0.0004/1000
			}
			time.Sleep(10 * time.Second)
			before := dollars()
			const lasts = time.Hour // within minutes, the chance number of hedged requests moves the result by half a dollar
			time.Sleep(lasts)
			perMonth := (dollars() - before) * 30 * 24 / lasts.Hours()
			t.Logf("%d followers of %d logs, with tokens and encryption %v: $%.2f a month", 2*c.logs, c.logs, c.secure, perMonth)
			require.Less(t, perMonth, 10.0)
		})
	}
}
