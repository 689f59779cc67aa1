package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkTopicRead compares wpd topic read of 64 partitions with wpd read of one log that has the
// same records. They take turns, and the median of the rounds' ratios counts. Run it with -benchtime 1x.
func BenchmarkTopicRead(b *testing.B) {
	for _, size := range []int{256, 1024} {
		b.Run(fmt.Sprint(size), func(b *testing.B) { benchTopicRead(b, size) })
	}
}

func benchTopicRead(b *testing.B, size int) {
	const bytes, rounds = 128 << 20, 5
	ctx := b.Context()
	n, err := node.Open(ctx, node.Config{Bucket: connect.FileURL(b.TempDir()), DataDir: b.TempDir(), Listen: "127.0.0.1:0"})
	require.NoError(b, err)
	defer n.Close()
	seconds := func(want int, args ...string) float64 {
		var lines lineCounter
		cmd, began := exec.Command(os.Args[0], append(args, "--addr", n.Addr().String())...), time.Now()
		cmd.Stdout = &lines
		require.NoError(b, cmd.Run())
		require.EqualValues(b, want, lines)
		return time.Since(began).Seconds()
	}
	for name, partitions := range map[string]int{"one": 1, "many": 64} {
		seconds(0, "topic", "create", name, "--partitions", fmt.Sprint(partitions))
		t, err := topicio.Open(ctx, n.Client(), name)
		require.NoError(b, err)
		writers, data := make([]*wpd.Writer, partitions), requestEntry(0, size).Data
		for i, log := range t.Partitions {
			writers[i], err = log.Writer(ctx)
			require.NoError(b, err)
		}
		for i := range bytes / size {
			writers[i%partitions].AppendAsync(ctx, wpd.Keyed(fmt.Append(nil, "user-", i), data))
		}
		for _, w := range writers {
			require.NoError(b, w.Close())
		}
	}
	for _, format := range []string{"lines", "json"} {
		var ratios, rates []float64
		for range rounds {
			log, topic := seconds(bytes/size, "read", "one", "--format", format), seconds(bytes/size, "topic", "read", "many", "--format", format)
			ratios, rates = append(ratios, log/topic), append(rates, bytes/1e6/topic)
		}
		b.ReportMetric(slices.Sorted(slices.Values(ratios))[rounds/2], format+"-ratio")
		b.ReportMetric(slices.Sorted(slices.Values(rates))[rounds/2], format+"-MB/s")
	}
}
