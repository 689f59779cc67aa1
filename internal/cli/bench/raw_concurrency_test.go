package bench

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
)

// The number of raw requests at once is the one that is fastest, and no more are
// tried than it takes to find that out.
func TestFindFastest(t *testing.T) {
	for _, c := range []struct {
		name  string
		rate  func(n int) float64 // MB/s
		want  int
		tried int // the most at once
	}{
		{"the more the faster", func(n int) float64 { return float64(n) }, 32, 32},
		{"four", func(n int) float64 { return map[int]float64{1: 100, 2: 190, 4: 200, 8: 150}[n] }, 4, 16},
		{"behind a dip", func(n int) float64 { return map[int]float64{1: 100, 2: 190, 4: 185, 8: 230}[n] }, 8, 32},
		{"one", func(int) float64 { return 100 }, 1, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := &bench{cfg: &benchConfig{rawFastest: true}, p: &output.Progress{}}
			r, most := &benchResult{}, 0
			err := b.findFastest(t.Context(), r, func(context.Context) (*rawPart, error) {
				n := b.cfg.window()
				most = max(most, n)
				return &rawPart{bytes: int64(c.rate(n) * 1e6), took: time.Second}, nil
			})
			require.NoError(t, err)
			require.Equal(t, c.want, r.RawAtOnce)
			require.Equal(t, c.want, b.cfg.window())
			require.InDelta(t, c.rate(1), r.RawOneMBPerS, 0.001)
			require.Equal(t, c.tried, most)
		})
	}
	b := &bench{cfg: &benchConfig{rawFastest: true}, p: &output.Progress{}}
	b.cfg.log.Window = 8
	r := &benchResult{}
	require.NoError(t, b.findFastest(t.Context(), r, func(context.Context) (*rawPart, error) { return &rawPart{missing: "forbidden"}, nil }))
	require.Zero(t, r.RawAtOnce)
	require.Equal(t, 8, b.cfg.window(), "as if it had not been tried")
}
