package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChooseLane(t *testing.T) {
	const quiet, bulk = loadMin, 64 << 20
	logs := func(n int, load int64) (l laneLoad) {
		for range n {
			l.change(0, load)
		}
		return l
	}
	mixed := logs(1000, 16<<10)
	mixed.change(0, bulk)
	type lanes = [lanesMax]laneLoad
	for _, c := range []struct {
		name    string
		loads   lanes
		journal bool
		current int
		load    int64
		want    int
	}{
		{name: "alone", current: 0, load: bulk, want: 0},
		{name: "among its peers", loads: lanes{logs(1000, 128<<10)}, current: -1, load: 32 << 10, want: 0},
		{name: "beside a little", loads: lanes{logs(1, backlogMin)}, current: -1, load: quiet, want: 0},
		{name: "beside a bulk writer", loads: lanes{logs(1, bulk)}, current: -1, load: quiet, want: 1},
		{name: "a bulk writer has joined", loads: lanes{logs(1, bulk)}, current: 0, load: quiet, want: 1},
		{name: "beside many bulk writers", loads: lanes{logs(1000, 128<<10)}, current: -1, load: quiet, want: 1},
		{name: "quiet logs hide no bulk writer", loads: lanes{mixed}, current: 0, load: 16 << 10, want: 1},
		{name: "beside one that grows", loads: lanes{logs(1, bulk), logs(1, 4<<20)}, current: 1, load: quiet, want: 2},
		{name: "it grows", loads: lanes{logs(1, bulk)}, current: 1, load: bulk / 5, want: 1},
		{name: "it has grown", loads: lanes{logs(1, bulk)}, current: 1, load: bulk / 3, want: 0},
		{name: "the backlog is gone", current: 1, load: bulk, want: 1},
		{name: "a journal log", loads: lanes{logs(1, bulk)}, journal: true, current: 0, load: bulk, want: 3},
		{name: "beside a bulk journal log", loads: lanes{3: logs(1, bulk)}, journal: true, current: 3, load: quiet, want: 4},
		{name: "no journal log any more", current: 3, load: quiet, want: 0},
	} {
		require.Equal(t, c.want, chooseLane(&c.loads, c.journal, c.current, c.load), c.name)
	}
}
