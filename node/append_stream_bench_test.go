package node_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// appendRun appends entries of 4 KiB in rounds. It pipelines each round, and returns how long each took.
type appendRun func(tb testing.TB, dial func(context.Context, string) (net.Conn, error), rounds, entries int) []time.Duration

// BenchmarkAppendStream compares generated stubs with a wpd.Writer on the model of S3. On fake time only the store and
// the limits on what is in flight count. On real time the processor does too.
func BenchmarkAppendStream(b *testing.B) {
	const pipelined = 256 << 20 / (4 << 10)
	clocks := []struct {
		name string
		run  func(*testing.B, func(testing.TB))
	}{
		{"fake", onFakeTime},
		{"real", func(b *testing.B, f func(testing.TB)) { f(b) }},
	}
	for _, clock := range clocks {
		// median returns the median round of each run, on a node of its own.
		median := func(b *testing.B, run appendRun, rounds, entries int) (d time.Duration) {
			clock.run(b, func(tb testing.TB) { d = medianOnS3(tb, run, rounds, entries) })
			return d
		}
		for _, perBatch := range []int{64, 1} {
			b.Run(fmt.Sprintf("%s/pipelined/batch=%d", clock.name, perBatch), func(b *testing.B) {
				var writer, stubs time.Duration
				for b.Loop() {
					writer += median(b, appendByWriter, 1, pipelined)
					stubs += median(b, appendByStubs(perBatch), 1, pipelined)
				}
				b.ReportMetric(float64(b.N)*pipelined*(4<<10)/1e6/stubs.Seconds(), "stubs-MB/s")
				b.ReportMetric(writer.Seconds()/stubs.Seconds(), "rate/Writer")
			})
		}
		b.Run(clock.name+"/one", func(b *testing.B) {
			var writer, stubs time.Duration
			for b.Loop() {
				writer += median(b, appendByWriter, 101, 1)
				stubs += median(b, appendByStubs(1), 101, 1)
			}
			b.ReportMetric(stubs.Seconds()*1e3/float64(b.N), "stubs-p50-ms")
			b.ReportMetric(stubs.Seconds()/writer.Seconds(), "p50/Writer")
		})
	}
}

func medianOnS3(tb testing.TB, run appendRun, rounds, entries int) time.Duration {
	store := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{})
	defer func() { require.NoError(tb, store.Close()) }()
	listener := bufconn.Listen(1 << 20)
	n, err := node.Open(tb.Context(), node.Config{Store: store, DataDir: tb.TempDir(), NoSync: true, Listener: listener})
	require.NoError(tb, err)
	defer func() { require.NoError(tb, n.Close()) }()
	_, err = n.Client().Create(tb.Context(), "a", wpd.LogConfig{})
	require.NoError(tb, err)
	took := run(tb, func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }, rounds, entries)
	slices.Sort(took)
	return took[rounds/2]
}

func appendByWriter(tb testing.TB, dial func(context.Context, string) (net.Conn, error), rounds, entries int) (took []time.Duration) {
	c, err := wpd.Dial(tb.Context(), "node:1", wpd.WithDialer(dial))
	require.NoError(tb, err)
	defer func() { require.NoError(tb, c.Close()) }()
	log, err := c.Log(tb.Context(), "a")
	require.NoError(tb, err)
	w, err := log.Writer(tb.Context(), wpd.ProducerID("p"))
	require.NoError(tb, err)
	data := make([]byte, 4<<10)
	for range rounds {
		began := time.Now()
		for range entries {
			w.AppendAsync(tb.Context(), wpd.Entry{Data: data})
		}
		require.NoError(tb, w.Flush(tb.Context()))
		took = append(took, time.Since(began))
	}
	return took
}

func appendByStubs(perBatch int) appendRun {
	return func(tb testing.TB, dial func(context.Context, string) (net.Conn, error), rounds, entries int) (took []time.Duration) {
		cc, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
		require.NoError(tb, err)
		defer func() { require.NoError(tb, cc.Close()) }()
		stream, err := logv1.NewEntryServiceClient(cc).AppendStream(tb.Context())
		require.NoError(tb, err)
		require.NoError(tb, stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: &logv1.StreamOpen{Log: "a", Producer: "p"}}}))
		_, err = stream.Recv()
		require.NoError(tb, err)

		batch := slices.Repeat([]*logv1.Entry{{Data: make([]byte, 4<<10)}}, perBatch)
		sequence := uint64(1)
		send := func() error {
			for range entries / perBatch {
				b := &logv1.StreamBatch{Sequence: sequence, Entries: batch}
				if err := stream.Send(&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Batch{Batch: b}}); err != nil {
					return err
				}
				sequence += uint64(perBatch)
			}
			return nil
		}
		for range rounds {
			began := time.Now()
			var sending errgroup.Group
			sending.Go(send)
			for range entries / perBatch {
				_, err := stream.Recv()
				require.NoError(tb, err)
			}
			require.NoError(tb, sending.Wait())
			took = append(took, time.Since(began))
		}
		return took
	}
}
