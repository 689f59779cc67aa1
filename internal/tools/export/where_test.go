package export

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/filter"
)

func where(t *testing.T, expression string) Config {
	f, err := filter.Compile(expression)
	require.NoError(t, err)
	return Config{Filter: f, Where: expression}
}

func TestWhere(t *testing.T) {
	const yes = `text == "yes"`
	w := newWorld(t, logOf("no", "yes", "no", "no", "yes", "no"))
	r := w.run(where(t, yes))
	require.Equal(t, &FilterCounts{Scanned: 6, Matched: 2}, r.Filter)
	require.Equal(t, ranges{{2, 3}, {5, 6}}, w.exported())
	require.Equal(t, []string{place{}.fileKey(file{"2026-03-01", Range{1, 6}})}, w.keys())

	w.fails(Config{}, ErrConflict, "must give that as --where")
	w.fails(where(t, "true"), ErrConflict, "must give that as --where")

	x := w.exporter(where(t, yes))
	for _, data := range []string{"no", "no", "yes"} {
		w.log.add(noon.Add(24*time.Hour), data)
		require.NoError(t, x.Pass(t.Context()))
	}
	require.EqualValues(t, 4, x.Report().Filter.Scanned, "a follower scans each entry once")
	require.Equal(t, ranges{{2, 3}, {5, 6}, {9, 10}}, w.exported())
	require.Equal(t, place{}.fileKey(file{"2026-03-02", Range{6, 10}}), w.keys()[1])

	require.NoError(t, w.store.Delete(t.Context(), w.keys()[1]))
	w.run(where(t, yes))
	require.Equal(t, ranges{{2, 3}, {5, 6}, {9, 10}}, w.exported(), "the file of the last claim is written again")

	all := newWorld(t, w.log)
	all.run(Config{})
	all.fails(where(t, yes), ErrConflict, "it holds all entries")
}

func TestWhereAfterARecovery(t *testing.T) {
	w := newWorld(t, logOf("yes", "no", "no"))
	x := w.exporter(where(t, `text == "yes"`))
	require.NoError(t, x.Pass(t.Context()))
	w.log.change(func() { w.log.entries = w.log.entries[:1] })
	for _, data := range []string{"yes", "no", "no"} {
		w.log.add(noon.Add(time.Hour), data)
	}
	require.NoError(t, x.Pass(t.Context()))
	require.Equal(t, ranges{{1, 3}}, w.exported())
}

func TestWhereInfersFromMatches(t *testing.T) {
	log := logOf()
	for i := range 2*sampleEntries + 1 {
		if i == sampleEntries {
			log.add(noon, `{"error":"rare"}`)
		} else {
			log.add(noon, `{"ok":true}`)
		}
	}
	c := where(t, "has(json.error)")
	c.Infer = true
	w := newWorld(t, log)
	require.Equal(t, []Column{{Name: "error", Field: "error", Type: String}}, w.run(c).Columns)
	require.Equal(t, ranges{{wpd.LSN(sampleEntries + 1), sampleEntries + 2}}, w.exported())
}
