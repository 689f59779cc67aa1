package e2e

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

const manyLogs = 1000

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
