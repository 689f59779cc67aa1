package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// One node has more logs than a scan looks at, and the other has none.
func TestMovesAmongManyLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs = 5 * scanMax / 2
		g := newCrew(t, 2)
		lead := g.leader()
		full, empty := g.nodes[0], g.nodes[1]
		chain := full.grant()
		report := func(r Report) {
			full.SetReport(func() Report { return r })
			empty.SetReport(func() Report { return Report{} })
			time.Sleep(2 * moveMemory)
		}

		// The logs are only in a copy of the metadata, which spares Raft the commands.
		var s *fsm.State
		lead.View(func(of *fsm.State) { s = fsm.WithChains(of, nil) })
		apply := func(c *fsmpb.Command) fsm.Result {
			r, err := s.Apply(s.AppliedIndex()+1, c)
			require.NoError(t, err)
			require.NoError(t, r.Err)
			return r
		}
		for i := range logs {
			l := apply(fsm.NewCreateLog(fmt.Sprint(i), fsm.LogConfig{EntryBytesMax: 1}, 0)).Log
			apply(fsm.NewAttach(l.ID, chain, 1, 0, false))
		}
		moves := func() (all []Move) {
			time.Sleep(scanSoon)
			require.NoError(t, lead.asLeader(t.Context(), func(table *leaseTable) error {
				all = table.movesLocked(s, 3)
				return nil
			}))
			return all
		}

		var p placements
		seen := map[fragment.LogID]bool{}
		for range 3 {
			some := p.scan(s)
			require.Len(t, some, scanMax)
			for _, l := range some {
				seen[l.ID] = true
			}
		}
		require.Equal(t, logs, len(seen), "the scans take turns")

		report(Report{Logs: scanMax})
		require.Empty(t, moves(), "most logs are idle")

		report(Report{Logs: logs - 1000})
		some := moves()
		require.Len(t, some, 3)
		for _, m := range some {
			require.Equal(t, Move{Log: m.Log, From: full.identity, To: empty.identity, ReleaseOnly: true}, m)
		}

		busy := []LogRate{{Log: 1, BytesPerSec: 1 << 20}, {Log: logs, BytesPerSec: 1 << 20}}
		report(Report{Logs: scanMax, BytesPerSec: 2 << 20, SteadyBytesPerSec: 2 << 20, Busiest: busy})
		some = moves()
		require.Len(t, some, 1)
		require.Contains(t, []fragment.LogID{1, logs}, some[0].Log)
		require.False(t, some[0].ReleaseOnly)
	})
}

func TestBusyLogsMoveToTheirZoneFirst(t *testing.T) {
	nodes := []nodeLoad{{identity: "a", zone: "a", eligible: true, mostlyIdle: true}, {identity: "b", zone: "b", eligible: true}}
	logs := []logLoad{{id: 1, zone: "b"}, {id: 2, zone: "b", rate: 1}, {id: 3, zone: "b"}, {id: 4}}
	moves, _ := plan(nodes, logs, 10, false)
	require.Equal(t, []Move{{Log: 2, From: "a", To: "b"}, {Log: 3, From: "a", To: "b"}, {Log: 1, From: "a", To: "b"}}, moves)
	require.Zero(t, nodes[0].logs, "they did not count")
}
