package txncoordinator_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func (w *world) restoreWarnings(as string) string {
	return strings.Join(must(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "t", As: as})).Warnings, "\n")
}

func TestRestoreAbortsOpenTransactions(t *testing.T) {
	inBothVersions(t, 3, func(w *world, p *producer) {
		w.ok(p.write(1), p.end(true), p.write(2))
		w.deleteTopic()
		require.Regexp(w, `aborted in all their topics.*: "x"\.$`, w.restoreWarnings(""))
		require.Error(w, p.end(true))
		w.agree(1)

		w.ok(p.init(), p.write(2), p.end(true))
		w.agree(1, 2)
	})
}

func TestRestoreNamesTransactionsThatHaveCommittedWithoutIt(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		committed, aborted := w.producer("x", 1), w.producer("y", 1)
		w.ok(committed.write(1), aborted.send(0, "aborted"))
		w.deleteTopic()
		w.ok(committed.end(true), aborted.end(false))
		require.Regexp(w, `^[^\n]* may have committed in other topics: "x"\.$`, w.restoreWarnings(""))
		require.Empty(w, w.committed("t~0"))
		w.ok(committed.write(2), committed.end(true))
	})
}

func TestRestoreOfAnEarlierStateAbortsNothing(t *testing.T) {
	for _, commitFirst := range []bool{false, true} {
		inWorld(t, 1, nil, func(w *world) {
			p := w.producer("x", 1)
			w.ok(p.write(1))
			must(w.firstAdmin().ConfigureTopic(w.Context(), &logv1.ConfigureTopicRequest{Name: "t", Config: &logv1.LogConfig{RetentionBytes: new(uint64(1 << 30))}}))
			if commitFirst {
				w.ok(p.end(true))
				w.agree(1)
			}
			require.Contains(w, w.restoreWarnings("back"), "open at the change")
			require.Empty(w, w.committed("back~0"))
			w.ok(p.end(true))
			w.agree(1)
		})
	}
}
