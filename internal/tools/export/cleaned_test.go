package export

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestCleanedLSNs(t *testing.T) {
	w := newWorld(t, logOf(slices.Repeat([]string{"x"}, 9)...))
	w.log.cleaned = ranges{{1, 3}, {4, 6}, {7, 9}}
	r := w.run(Config{})
	require.Empty(t, slices.Concat(r.Lost, r.Trimmed))
	require.Equal(t, ranges{{3, 4}, {6, 7}, {9, 10}}, w.exported())
	require.Len(t, w.keys(), 1, "cleaned LSNs end no file")

	// The last exported entry is gone, and a restore is still noticed.
	w.log.add(noon, "y")
	w.log.cleaned.add(Range{9, 10})
	w.log.entries[5].Time = noon.Add(time.Second)
	w.fails(Config{}, ErrConflict, "restored from an older copy")
	w.log.entries[5].Time = noon
	w.run(Config{})

	// A file is written again although its range now ends without an entry. A loss in it is still one.
	require.NoError(t, w.store.Delete(t.Context(), w.keys()[0]))
	w.log.lost = Range{3, 4}
	require.NotEmpty(t, w.run(Config{}).Lost)
	w.log.lost = Range{}
	require.Empty(t, w.run(Config{}).Lost)
	require.Equal(t, ranges{{3, 4}, {6, 7}, {10, 11}}, w.exported())
}

// overtakenLog has four entries. While the first is read, the entry at an LSN is replaced twice, and the log is cleaned.
func overtakenLog(replaced wpd.LSN) *fakeLog {
	l := logOf("a", "b", "c", "d")
	clean := sync.OnceFunc(func() {
		l.add(noon, "newer")
		l.add(noon, "newest")
		l.cleaned.add(Range{replaced, replaced + 1})
		l.cleaned.add(Range{5, 6})
	})
	l.onRead = func(wpd.LSN) { clean() }
	return l
}

func TestCleaningOvertakesAnExport(t *testing.T) {
	for replaced, want := range map[wpd.LSN]ranges{3: {{1, 3}, {4, 5}, {6, 7}}, 4: {{1, 4}, {6, 7}}} {
		w := newWorld(t, overtakenLog(replaced))
		require.EqualValues(t, 7, w.run(Config{}).Tail)
		require.Equal(t, want, w.exported())

		topic := newTopicWorld(t, logOf("z"), overtakenLog(replaced))
		require.EqualValues(t, 5, topic.run(Config{}).Entries)
	}
}
