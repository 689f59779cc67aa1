//go:build unix

package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// good has an entry that was stored without an acknowledgement, "a 3", and one that was not stored, "b 4".
func good() history {
	return history{
		Log: []string{"a 1", "b 2", "a 3", "a 5", "b 6"},
		Clients: []clientHistory{
			{
				Name: "old", Term: 1, Input: []string{"a 1", "b 2", "a 3", "b 4"},
				Output: []string{"restored 1", "ready", "acked 1 a 1", "acked 2 b 1"},
			},
			{
				Name: "new", Term: 2, Input: []string{"a 5", "b 6"},
				Output: []string{"restored 3", "applied 3 a 2", "ready", "acked 4 a 3", "acked 5 b 2"},
			},
			{Name: "replica", Output: []string{"applied 1 a 1", "restored 4", "applied 4 a 3", "applied 5 b 2"}},
		},
		Snapshots: []savedSnapshot{{Next: 3, Data: []byte(`{"a":1,"b":1}`)}, {Next: 6, Data: []byte(`{"a":3,"b":2}`)}},
	}
}

func TestGoodHistoryPasses(t *testing.T) { require.NoError(t, good().Check()) }

func TestRefusalAfterALostAnswerPasses(t *testing.T) {
	h := good()
	h.Clients[0].Output = append(h.Clients[0].Output, "refused 4")
	require.NoError(t, h.Check())
}

func TestBadHistoriesAreRejected(t *testing.T) {
	const old, successor, replica = 0, 1, 2
	for _, c := range []struct {
		name  string
		spoil func(*history)
		want  string
	}{
		{"an entry is stored twice", func(h *history) { h.Log = append(h.Log, "b 6") }, "a second time"},
		{"an entry is invented", func(h *history) { h.Log = append(h.Log, "c 7") }, "no primary was given"},
		{"entries are swapped", func(h *history) { h.Log[0], h.Log[1] = h.Log[1], h.Log[0] }, "want its line 1 first"},
		{"an old primary appends", func(h *history) { h.Log = append(h.Log, "b 4") }, "of term 1, after an entry of term 2"},
		{"an acknowledged entry is lost", func(h *history) { h.Log = h.Log[:4] }, "the log ends before LSN 5"},
		{"an acknowledgement has another LSN", func(h *history) { h.Clients[old].Output[3] = "acked 3 b 1" }, `want "acked 2 b 1"`},
		{"a primary takes its successor's entry for its own", func(h *history) {
			h.Clients[old].Output = append(h.Clients[old].Output, "acked 3 a 2", "acked 4 a 3")
		}, "its line 4 at LSN 4, which has another entry"},
		{"a primary takes a stored line for refused", func(h *history) {
			h.Clients[old].Output = append(h.Clients[old].Output, "refused 3")
		}, "the log has 3 of its lines"},
		{"a primary is ready too early", func(h *history) {
			h.Clients[successor].Output = []string{"restored 3", "ready", "acked 4 a 2"}
		}, `want "acked 3 a 2"`},
		{"a replica skips an entry", func(h *history) { h.Clients[replica].Output[1] = "applied 3 a 2" }, `want "applied 2 b 1"`},
		{"a replica repeats an entry", func(h *history) { h.Clients[replica].Output[1] = "applied 1 a 2" }, `want "applied 2 b 1"`},
		{"a replica restores a wrong state", func(h *history) { h.Clients[replica].Output[2] = "applied 4 a 2" }, `want "applied 4 a 3"`},
		{"a replica restores beyond the tail", func(h *history) { h.Clients[replica].Output[1] = "restored 7" }, "the log has 5 entries"},
		{"a replica claims to be a primary", func(h *history) { h.Clients[replica].Output[1] = "ready" }, `printed "ready"`},
		{"a snapshot includes a later entry", func(h *history) { h.Snapshots[1].Next = 5 }, `counts "b" 2 times; a replay gives 1`},
		{"a snapshot has an extra word", func(h *history) { h.Snapshots[0].Data = []byte(`{"a":1,"b":1,"c":1}`) }, "has 3 words"},
		{"a snapshot is cut off", func(h *history) { h.Snapshots[0].Data = []byte(`{"a":1,`) }, "want a JSON object"},
		{"a snapshot is beyond the tail", func(h *history) { h.Snapshots[1].Next = 7 }, "the log has 5 entries"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := good()
			c.spoil(&h)
			require.ErrorContains(t, h.Check(), c.want)
		})
	}
}
