package workloads

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

const (
	commitsPerSecond = 100
	// replayedCommits is how far back a start replays, as if the database had a snapshot from an hour ago.
	replayedCommits = commitsPerSecond * 3600
	databaseLog     = "wal"
)

// A database commits to one log. It is killed together with the node that writes the log, and replays.
type database struct {
	*world
	log     *wpd.Log
	writer  *wpd.Writer
	commits int // commit n has LSN n
}

func runDatabaseOnBucket(t *testing.T, o options) figures   { return runDatabase(t, o, false) }
func runDatabaseOnJournals(t *testing.T, o options) figures { return runDatabase(t, o, true) }

func runDatabase(t *testing.T, o options, journals bool) figures {
	d := &database{world: newWorld(t, o, needs{journals: journals})}
	var config wpd.LogConfig
	if journals {
		config.Durability = wpd.DurabilityJournal
	}
	_, err := d.client.Create(d.ctx, databaseLog, config)
	require.NoError(t, err)
	d.openLog()

	d.live(life{load: d.commit, restart: func() { d.crash() }, restarts: o.hourlyRestarts()})
	took, gets := d.crash()
	d.figure("start and replay: s", took.Seconds())
	d.figure("start and replay: GETs", float64(gets.gets))
	d.waitFigures("commit")
	d.trickleFigures()

	if d.commits > replayedCommits {
		took, gets = d.traced(func() { d.replay(1) })
		d.traceFigures("replay of the whole log", took, gets)
	}
	require.NoError(t, d.writer.Close())
	return d.figures
}

// openLog fences the previous instance of the database.
func (d *database) openLog() {
	var err error
	d.log, err = d.client.Log(d.ctx, databaseLog)
	require.NoError(d.t, err)
	d.writer, err = d.log.Writer(d.ctx, wpd.Exclusive())
	require.NoError(d.t, err)
}

func (d *database) commit(stop <-chan struct{}) error {
	return atRate(d.ctx, stop, commitsPerSecond, func() func() error {
		d.commits++
		n := d.commits
		began := time.Now()
		pending := d.writer.AppendAsync(d.ctx, wpd.Entry{Data: payload(0, n, entryBytes)})
		return func() error {
			lsn, err := pending.Wait(d.ctx)
			if err != nil {
				return fmt.Errorf("commit %d: %w", n, err)
			}
			if lsn != wpd.LSN(n) {
				return fmt.Errorf("commit %d got LSN %d", n, lsn)
			}
			d.waited("commit", began)
			d.appended.Add(entryBytes)
			return nil
		}
	})
}

// crash returns the time from the start of the new process to the end of its replay, and the GETs since the kill.
func (d *database) crash() (time.Duration, trace) {
	writerNode := 0
	if d.setup == cluster {
		writerNode = d.cluster.Writer(databaseLog)
	}
	require.NoError(d.t, d.writer.Close())

	from := max(1, d.commits-replayedCommits+1)
	var began, opened time.Time
	_, gets := d.traced(func() {
		began = d.restartNode(writerNode)
		d.openLog()
		opened = time.Now()
		d.replay(from)
	})
	d.notef("the start took %.2f s, and the replay of %d commits %.2f s: %v",
		opened.Sub(began).Seconds(), d.commits-from+1, time.Since(opened).Seconds(), gets)
	return time.Since(began), gets
}

func (d *database) replay(from int) {
	next, err := readAndCheck(d.ctx, d.log, 0, from, entryBytes, wpd.Linearizable())
	require.NoError(d.t, err)
	require.Equal(d.t, d.commits+1, next, "the end of the replay")
}
