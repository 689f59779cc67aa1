package metalog_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// startedWith returns an owner that has started from a checkpoint with so many logs.
func startedWith(t *testing.T, mem *blobtest.Mem, logs int) *process {
	p := started(t, mem, 1)
	for i := range logs {
		_, err := p.state.Apply(p.state.AppliedIndex()+1, fsm.NewCreateLog(fmt.Sprintf("idle/%06d", i), fsm.LogConfig{EntryBytesMax: 1}, 1))
		require.NoError(t, err)
	}
	_, err := checkpoint.Write(t.Context(), p.store, p.state)
	require.NoError(t, err)
	return started(t, mem, 2)
}

// createLogs makes a record for each log.
func (p *process) createLogs(n int) {
	for range n {
		require.NoError(p.t, p.createLog(fmt.Sprint("log", p.Records())).Err)
	}
}

func TestCheckpointsAreDueLessOftenWithManyLogs(t *testing.T) {
	for logs, records := range map[int]int{0: metalog.CheckpointEvery, metalog.FewLogs + 1000: 2 * metalog.CheckpointEvery} {
		p := startedWith(t, blobtest.NewMem(), logs)
		for range 2 {
			due := p.CheckpointDue()
			p.createLogs(records - 1)
			require.Equal(t, due, p.CheckpointDue())
			p.createLogs(1)
			require.Equal(t, p.state.AppliedIndex(), p.CheckpointDue())
		}
	}
}

func TestReplayReadsRecordsBesideTheCheckpoint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const latency = 25 * time.Millisecond
		const records = 8 * metalog.CheckpointEvery
		mem := blobtest.NewMem()
		owner := startedWith(t, mem, 1)
		owner.createLogs(records - 1) // and its fence
		p := connect(t, mem)
		reads := p.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: metalog.Prefix, Delay: latency})
		p.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: checkpoint.PartsPrefix, Delay: time.Second})
		began := time.Now()
		s, err := metalog.Load(t.Context(), p.store, nil)
		require.NoError(t, err)
		require.Equal(t, logsOf(owner.state), logsOf(s))
		require.Equal(t, records, reads.Hits())
		require.LessOrEqual(t, time.Since(began), time.Second+2*latency)
	})
}

func TestFollowerOfManyLogsSeldomReadsACheckpoint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		owner := startedWith(t, mem, 10_000)
		follower, p := follow(t, mem)
		idle, _ := p.state.Log(1)
		reloads := p.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: checkpoint.PartsPrefix})
		caughtUp := func(wantReloads int) {
			require.NoError(t, follower.Poll(t.Context()))
			require.Equal(t, owner.state.AppliedIndex(), p.state.AppliedIndex())
			require.Equal(t, wantReloads, reloads.Hits())
		}
		owner.createLogs(2 * metalog.CheckpointEvery)
		caughtUp(0)

		owner.createLogs(4 * metalog.CheckpointEvery)
		caughtUp(1)
		reloaded, _ := p.state.Log(1)
		require.Same(t, idle, reloaded)

		owner.createLogs(1)
		mem.Put(metalog.Key(checkpoint.Of(owner.state)), []byte("damaged"))
		for range 3 {
			require.ErrorIs(t, follower.Poll(t.Context()), fragment.ErrCorrupt)
		}
		require.Equal(t, 2, reloads.Hits())
		_, err := checkpoint.Write(t.Context(), owner.store, owner.state)
		require.NoError(t, err)
		time.Sleep(time.Second)
		caughtUp(3)
	})
}
