package txncoordinator

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

func TestGoldenEntry(t *testing.T) {
	r := &row{
		id: "x", token: "k", producer: txn.Producer{ID: 19, Epoch: 4}, previous: txn.Producer{ID: 35, Epoch: 3}, serial: 9, timeout: 100, updated: 101, atomic: true,
		last:         decision{of: txn.Producer{ID: 51, Epoch: 2}, serial: 8, commit: true, cause: byClient, next: txn.Producer{ID: 67, Epoch: 1}},
		participants: []fragment.LogID{5, 300}, sequence: 7, digest: 6, acks: []api.Ack{{From: 10, To: 12, Time: 99, Durability: 1}},
	}
	text, err := os.ReadFile("testdata/entry.hex")
	require.NoError(t, err)
	written, read := newTable(), newTable()
	written.SetTerm(2)
	written.set(r)
	entry, _ := written.Pending()
	require.Equal(t, strings.Join(strings.Fields(string(text)), ""), hex.EncodeToString(entry))
	_, err = read.Replay(1, entry)
	require.NoError(t, err)
	require.Equal(t, written.rows, read.rows)
	for n := range entry {
		_, err := newTable().Replay(1, entry[:n])
		require.Equal(t, n != 3, err != nil, "%d bytes", n)
	}
	written.Settle(false)
	require.Equal(t, newTable(), written)
}

func TestOneTokenLeavesRoomForOthers(t *testing.T) {
	c := &coordinator{usedByToken: map[string]int{}, service: &Service{cfg: Config{Retention: RetentionDefault}}}
	for _, token := range []string{"a", "b", "c"} {
		r := &row{id: "x", token: token, producer: txn.Producer{ID: 16}}
		for c.admit(&row{}, r) == nil {
			c.addUsage(r)
		}
		require.Greater(t, c.usedByToken[token], idsBytesMax/9)
		require.InDelta(t, 1, c.usedRatio(), 0.01, "although the shard has room")
		require.ErrorContains(t, c.admit(&row{}, r), fmt.Sprintf("token %q", token))
		grown := *r
		grown.participants = make([]fragment.LogID, 100)
		require.NoError(t, c.admit(r, &grown), "its ids go on working")
	}
}
