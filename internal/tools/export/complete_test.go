package export

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// finish makes a whole run.
func (w *world) finish(c Config) (Report, error) {
	w.Helper()
	x := w.exporter(c)
	require.NoError(w, x.Pass(w.Context()))
	return x.Report(), x.Finish(w.Context())
}

func (w *world) completes(c Config) Report {
	w.Helper()
	r, err := w.finish(c)
	require.NoError(w, err)
	return r
}

func TestGapFailsUntilItIsAccepted(t *testing.T) {
	w := newWorld(t, logOf("a", "b"))
	w.log.trimmed = 1
	w.completes(Config{}) // the export begins with what is left
	for range 2 {
		w.log.add(noon, "missed")
		w.log.trimmed = w.log.entries[len(w.log.entries)-1].LSN
		w.log.add(noon, "left")
		for range 2 {
			_, err := w.finish(Config{})
			require.ErrorIs(t, err, ErrGap)
		}
		w.completes(Config{AllowIncomplete: true})
		require.Contains(t, w.completes(Config{}).Trimmed, Range{3, 4})
	}
	require.Equal(t, ranges{{2, 3}, {4, 5}, {6, 7}}, w.exported())
}

func TestPassedEntriesAreNoGap(t *testing.T) {
	const yes = `text == "yes"`
	w := newWorld(t, logOf("yes", "no", "no"))
	w.completes(where(t, yes))
	w.log.add(noon, "no")
	w.log.trimmed = 2
	require.Empty(t, w.completes(where(t, yes)).Trimmed)

	// The filter has left these out, so it does not matter that one was a tombstone.
	w.log.cleaned = ranges{{3, 4}}
	w.log.dropped = 3
	w.log.add(noon, "yes")
	w.completes(where(t, yes))

	w.log.add(noon, "no")
	w.completes(where(t, yes))
	w.log.add(noon, "yes")
	w.log.trimmed = 7
	r, err := w.finish(where(t, yes))
	require.ErrorIs(t, err, ErrGap)
	require.Equal(t, []Range{{7, 8}}, r.Trimmed)
}

func TestMissedDeletionsFailUntilTheyAreAccepted(t *testing.T) {
	w := newWorld(t, logOf("a", "b"))
	w.completes(Config{})
	for _, tombstone := range []wpd.LSN{3, 5} {
		w.log.add(noon, "tombstone")
		w.log.add(noon, "left")
		w.log.cleaned.add(Range{tombstone, tombstone + 1})
		w.log.dropped = tombstone
		for range 2 {
			_, err := w.finish(Config{})
			require.ErrorIs(t, err, ErrMissedDeletions)
		}
		w.completes(Config{AllowIncomplete: true})
		require.True(t, w.completes(Config{}).MissedDeletions)
	}
}

func TestFirstExportNeedsNoTombstoneOfTheCleanedPart(t *testing.T) {
	w := newWorld(t, logOf("a", "b", "tombstone", "replaced", "c"))
	w.log.cleaned = ranges{{4, 5}}
	w.log.onRead = func(wpd.LSN) {
		w.log.cleaned.add(Range{3, 4})
		w.log.dropped = 3
	}
	require.False(t, w.completes(Config{}).MissedDeletions)
	require.Equal(t, ranges{{1, 3}, {5, 6}}, w.exported())
}
