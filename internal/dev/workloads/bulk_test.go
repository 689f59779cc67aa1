package workloads

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

const (
	bulkEntryBytes = 4000
	bulkLog        = "import"
)

// bulk imports one log as fast as it can. It replays the log at once, and again when the deployment has aged.
type bulk struct {
	*world
	entries int
}

func runBulk(t *testing.T, o options) figures {
	require.Positive(t, o.bulkMB, "-bulk")
	b := &bulk{world: newWorld(t, o, needs{}), entries: o.bulkMB * 1e6 / bulkEntryBytes}
	idle := func(stop <-chan struct{}) error {
		<-stop
		return nil
	}
	b.live(life{load: idle, restart: b.restart, restarts: o.hourlyRestarts(), events: []event{
		{do: b.importAll},
		{do: func() { b.replay("replay") }},
	}})
	b.figure("copied by compaction, MB", b.copiedMB())
	b.runGC()
	b.figure("copied by compaction with gc run, MB", b.copiedMB())
	b.replay("replay when aged")
	return b.figures
}

func (b *bulk) copiedMB() float64 { return megabytes(b.meter.total()[byNodes][packs][put].bytes) }

func (b *bulk) importAll() {
	log, err := b.client.Create(b.ctx, bulkLog, wpd.LogConfig{})
	require.NoError(b.t, err)
	began := time.Now()
	writer, err := log.Writer(b.ctx, wpd.StopOnError())
	require.NoError(b.t, err)
	for n := 1; n <= b.entries; n++ {
		writer.AppendAsync(b.ctx, wpd.Entry{Data: payload(0, n, bulkEntryBytes)}) // Close returns the first error
	}
	require.NoError(b.t, writer.Close())
	b.appended.Add(int64(b.entries) * bulkEntryBytes)
	b.figure("import: MB/s", float64(b.bulkMB)/time.Since(began).Seconds())
	b.figure("import: PUTs", float64(b.meter.total()[byNodes][chains][put].requests))
}

// replay restarts all nodes first, so that no cache has the entries.
func (b *bulk) replay(what string) {
	b.restartAll()
	took, gets := b.traced(func() {
		log, err := b.client.Log(b.ctx, bulkLog)
		require.NoError(b.t, err)
		next, err := readAndCheck(b.ctx, log, 0, 1, bulkEntryBytes, wpd.Linearizable())
		require.NoError(b.t, err)
		require.Equal(b.t, b.entries+1, next, "the end of the replay")
	})
	b.traceFigures(what, took, gets)
	b.figure(what+": MB/s", float64(b.bulkMB)/took.Seconds())
	b.figure(what+": bytes fetched ÷ appended", megabytes(gets.bytes)/float64(b.bulkMB))
}
