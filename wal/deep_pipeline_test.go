package wal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// pipelinedBatch is a batch of a producer that has no answer yet to any before it.
func pipelinedBatch(o api.Opened, seq uint64) fragment.Batch {
	var b fragment.BatchBuilder
	_ = b.Add(nil, []byte("entry"))
	return b.Finish(fragment.BatchMeta{Producer: o.ID, ProducerEpoch: o.Epoch, FirstSeq: seq, LowestSeq: 1, DeepPipeline: seq > fragment.InFlightMax})
}

func TestDeepPipelineIsAnsweredAfterTakeovers(t *testing.T) {
	inGroup(t, func(g *group) {
		id := g.create("x", api.LogConfig{})
		o := g.node("a").producer(id, "")
		require.True(g, o.DeepPipeline)
		sendAll := func(m *member) {
			for seq := uint64(1); seq <= fragment.InFlightDeepMax; seq++ {
				m.send(id, pipelinedBatch(o, seq)).at(fragment.LSN(seq))
			}
		}
		sendAll(g.node("a"))
		for _, step := range [][2]string{{"a", "b"}, {"b", "c"}} { // the second reads the state from an attach record
			g.node(step[0]).crash()
			g.takeOver(step[0], g.node(step[1]))
			g.awaitSeals(step[0])
			sendAll(g.node(step[1]))
		}
		require.Len(g, g.contents(id), fragment.InFlightDeepMax)
	}, "a", "b", "c")
}

func (g *group) awaitSeals(name string) {
	unsealed := func() bool {
		for c := range g.meta.now().state.Unsealed() {
			if c.Node == identity(name) {
				return true
			}
		}
		return false
	}
	require.Eventually(g, func() bool { return !unsealed() }, time.Minute, time.Millisecond)
}
