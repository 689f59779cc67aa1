package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

// recoverWithoutMetadata also requires that no log shows the blocks of a cleaned part as its entries.
func (a *aged) recoverWithoutMetadata(c node.RecoverConfig) *adopt.Report {
	a.crash()
	a.loseCheckpoints()
	report := a.recoverAndStart(c)
	a.requireNoBlocks()
	return report
}

func (a *aged) requireNoBlocks() {
	for name := range a.infos() {
		entries, _ := a.read(name)
		for lsn, data := range entries {
			require.True(a, strings.HasPrefix(data, "log"), "LSN %d of %s is %q", lsn, name, data)
		}
	}
}

// ageTables writes equal numbers of entries to some logs, forks one and may delete it, cleans all, and leaves their chain.
func (a *aged) ageTables() {
	a.add(true)
	for _, l := range a.logs {
		if a.rand.IntN(3) > 0 {
			a.write(l.name, 3)
		}
	}
	if a.rand.IntN(2) == 0 {
		a.gc()
	}
	source := a.rand.IntN(len(a.logs))
	a.fork(a.logs[source])
	if a.rand.IntN(3) == 0 {
		require.NoError(a, a.Node(0).Client().Delete(a.Context(), a.logs[source].name))
		a.logs = slices.Delete(a.logs, source, source+1)
	}
	a.gc()
	a.Stop(0)
	a.Start(0)
}

func (a *aged) makeOldTables() {
	a.add(true)
	a.add(true)
	for range 3 + a.rand.IntN(2) {
		a.ageTables()
	}
	a.gc()
	for _, l := range a.logs {
		if a.rand.IntN(3) == 0 {
			a.write(l.name, 1)
		}
	}
}

// Little tells the cleaned parts of tables of equal lengths apart, and a fork may have its source's.
func TestRecoveryServesEveryCleanedPart(t *testing.T) {
	for seed := range testenv.Pick[uint64](6, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inAged(t, seed%2 == 1, seed, func(a *aged) {
				a.makeOldTables()
				a.goOn(a.recoverWithoutMetadata(node.RecoverConfig{}))
			})
		})
	}
}

// The bucket has no trace of such a fork but its cleaned part.
func TestRecoveryServesCleanedForkWithoutOwnEntries(t *testing.T) {
	inAged(t, true, 1, func(a *aged) {
		a.add(false)
		source := a.openAt0("log1")
		tail := a.write("log1", 9) + 1
		fork, err := source.Fork(a.Context(), "table", wpd.ForkOptions{})
		require.NoError(a, err)
		require.NoError(a, fork.Configure(a.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
		a.gc()
		want, _ := a.read("table")
		require.Less(a, len(want), 4)

		report := a.recoverWithoutMetadata(node.RecoverConfig{})
		names := slices.DeleteFunc(slices.Collect(maps.Keys(a.infos())), func(name string) bool { return a.infos()[name].ID == source.ID() })
		require.Len(a, names, 1)
		require.Contains(a, strings.Join(report.Conflicts, "\n"), "log "+names[0]+" serves the cleaned part")
		got, losses := a.read(names[0])
		require.Zero(a, losses)
		require.Equal(a, want, got)
		require.Equal(a, tail, a.write(names[0], 1))
		a.logs = append(a.logs, &agedLog{name: names[0], id: a.openAt0(names[0]).ID(), cleaned: true, entries: want})
		a.goOn(report)
	})
}
