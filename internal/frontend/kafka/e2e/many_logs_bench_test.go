package e2e

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/node"
)

const manyLogs = 1000

// BenchmarkManyLogsAppend compares appends to 1,000 logs with appends to one, on the local disk.
func BenchmarkManyLogsAppend(b *testing.B) {
	b.Run("embedded", func(b *testing.B) {
		config := node.Config{Bucket: "file://" + b.TempDir(), DataDir: b.TempDir()}
		memory.Prepare(&config.Log)
		n, err := node.Open(b.Context(), config)
		require.NoError(b, err)
		defer func() { require.NoError(b, n.Close()) }()
		inTurns(b, "MB/s", appendRound(b, n.Client(), manyLogs), appendRound(b, n.Client(), 1))
	})
	b.Run("grpc", func(b *testing.B) {
		client := startDaemon(b).native
		inTurns(b, "MB/s", appendRound(b, client, manyLogs), appendRound(b, client, 1))
	})
}

// appendRound creates logs, and warms up. The result appends to them in turns, and returns the MB/s.
// The writers share the bytes in flight, as those of wpd bench do.
func appendRound(b *testing.B, client *wpd.Client, logs int) func(int) float64 {
	const roundBytes, inFlight = 512 << 20, 64 << 20
	ctx := b.Context()
	writers := make([]*wpd.Writer, logs)
	var g errgroup.Group
	for i := range writers {
		g.Go(func() error {
			log, err := client.Create(ctx, fmt.Sprintf("of%d-%d", logs, i), wpd.LogConfig{})
			if err != nil {
				return err
			}
			writers[i], err = log.Writer(ctx, wpd.InFlight(inFlight/logs))
			return err
		})
	}
	require.NoError(b, g.Wait())
	round := func(int) float64 {
		return roundBytes / 1e6 / seconds(func() {
			for i := range roundBytes / len(payload) {
				writers[i%logs].AppendAsync(ctx, wpd.Entry{Data: payload})
			}
			for _, w := range writers {
				require.NoError(b, w.Flush(ctx))
			}
		})
	}
	round(0)
	return round
}

// BenchmarkManyLogsReplay compares the replay of 1,000 logs or partitions with that of one, on the local disk.
// The node is restarted for each.
func BenchmarkManyLogsReplay(b *testing.B) {
	speed := func(b *testing.B, fill replayLoad, logs int) func(int) float64 {
		replay := coldReplay(b, fill, logs)
		return func(int) float64 { return replay().speed }
	}
	for _, load := range replayLoads {
		b.Run(load.name, func(b *testing.B) {
			inTurns(b, "MB/s", speed(b, load.fill, manyLogs), speed(b, load.fill, 1))
		})
	}
}

// BenchmarkManyLogsBusy compares the bytes that 1,000 Go readers fetch beside four busy loops, and without them.
func BenchmarkManyLogsBusy(b *testing.B) {
	replay := coldReplay(b, goReplay, manyLogs)
	busy := func(int) float64 {
		for range 4 {
			defer startBusyLoop(b)()
		}
		return replay().fetched
	}
	inTurns(b, "fetched/delivered", busy, func(int) float64 { return replay().fetched })
}

// startBusyLoop starts a process that spins until it is stopped, or this process has ended.
func startBusyLoop(b *testing.B) (stop func()) {
	loop := exec.Command("sh", "-c", `while kill -0 $PPID; do :; done`)
	require.NoError(b, loop.Start())
	return func() {
		require.NoError(b, loop.Process.Kill())
		require.Error(b, loop.Wait(), "the busy loop ended by itself")
	}
}

type replayResult struct {
	speed   float64 // MB/s
	fetched float64 // from the bucket, for each delivered byte
}

// coldReplay fills logs. The result starts the node again, and reads them.
func coldReplay(b *testing.B, fill replayLoad, logs int) func() replayResult {
	start := limitedNode(b, "WPD_BINARY")
	read := filled(b, start, fill, logs)
	return func() replayResult {
		d, stop := start(0)
		defer stop()
		before, _ := d.reads()
		var delivered float64
		took := seconds(func() { delivered = float64(read(d.daemon)) })
		after, _ := d.reads()
		return replayResult{speed: delivered / 1e6 / took, fetched: (after - before) / delivered}
	}
}
