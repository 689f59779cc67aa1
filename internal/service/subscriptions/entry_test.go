package subscriptions

import (
	"encoding/hex"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

var update = flag.Bool("update", false, "write the golden files that are missing")

var goldenEntry = entry{base: 5, term: 9, changes: []change{
	{action: actionRemove, header: header{id: 7}},
	{
		action: actionUpdate,
		header: header{
			id: 1 << 52, epoch: 2, name: "mail", source: "job/", owner: "app", created: 1_700_000_000_000_000, journal: true,
			config:   api.SubscriptionConfig{Order: api.OrderByKey, MaxAttempts: 3, DeadLetters: "dead"},
			position: "AtylopsI", incarnation: 1, since: 40, deadLettered: 4, skipped: 5, deletedLogs: 6, warning: "missed",
			letters: letterBatch{log: 41, sequence: 8, letters: []letter{{rowID{3, kindKey, 1 << 63}, 300}}},
		},
		rows: []rowChange{
			{actionUpdate, row{
				id: rowID{3, kindKey, 1 << 63}, floor: 290, spans: []span{{300, 301, 1000}, {305, 306, 990}}, singleBelow: 306,
				failure: failure{attempts: 3, text: "no", retryAt: 2000, gapTo: 301, dead: true, expired: true},
				lease:   lease{term: 77, serial: 12, to: 301, duration: 30 * time.Second},
			}},
			{actionRemove, row{id: rowID{3, kindEntry, 17}}},
			{actionReplace, row{id: rowID{4, kindGap, 1}, spans: []span{{1, 9, 500}}}},
			{actionReplace, row{id: rowID{5, kindRead, 0}, floor: 11}},
			{actionReplace, row{id: rowID{6, kindDeleted, 0}, floor: 12}},
			{actionReplace, row{id: rowID{7, kindRestored, 0}, floor: 13}},
		},
	},
	{
		action: actionReplace,
		header: header{id: 8, name: "s", source: "jobs", log: 2, next: 100, config: api.SubscriptionConfig{Order: api.OrderByLog}},
		rows:   []rowChange{{actionReplace, row{id: rowID{2, kindLog, 0}, floor: 50, spans: []span{{50, 100, 7}}}}},
	},
}}

// The file is stored data: it must decode for ever.
func TestGoldenEntry(t *testing.T) {
	const path = "testdata/entry-v1.hex"
	if _, err := os.Stat(path); *update && err != nil {
		require.NoError(t, os.WriteFile(path, []byte(hex.EncodeToString(goldenEntry.encode())), 0o644))
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(text), hex.EncodeToString(goldenEntry.encode()))
	got, err := decodeEntry(goldenEntry.encode())
	require.NoError(t, err)
	require.Equal(t, goldenEntry, got)
}

// These are stored too, as the choice of a shard and as a row's id.
func TestHashesAreStable(t *testing.T) {
	require.Equal(t, 11, ShardOf("s"))
	var e api.Match
	e.Headers = append(e.Headers, fragment.KeyHeader([]byte("abc")))
	require.Equal(t, rowID{3, kindKey, 0x44bc2cf5ad770999}, unitOf(api.OrderByKey, 3, &e))
}

func TestUpdatesAfterLostEntriesDoNotMoveThePosition(t *testing.T) {
	table := newTable()
	table.apply([]change{{action: actionReplace, header: header{id: 1, next: 10}}})
	table.Lost(1)
	table.apply([]change{{action: actionUpdate, header: header{id: 1, next: 99}}, {action: actionUpdate, header: header{id: 2, next: 99}}})
	require.Len(t, table.subscriptions, 1)
	require.EqualValues(t, 10, table.subscriptions[1].next)
}

func FuzzDecode(f *testing.F) {
	b := goldenEntry.encode()
	for n := range len(b) + 1 {
		f.Add(b[:n])
	}
	f.Add([]byte(receipt{subscription: 1, from: 1, lease: lease{term: 1, to: 2}}.encode()))
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := decodeEntry(b); err == nil {
			_, err := decodeEntry(e.encode())
			require.NoError(t, err)
		}
		if r, err := decodeReceipt(string(b)); err == nil {
			again, err := decodeReceipt(r.encode())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
	})
}
