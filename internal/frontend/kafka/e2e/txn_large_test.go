package e2e

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/txn"
)

// The client asks node 0, node 1 is the coordinator, and node 2 has the logs.
func TestLargestAtomicAppendCrossesNodes(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		ctx, c := w.Context(), w.Dial("far", 0)
		config := wpd.LogConfig{EntryBytesMax: fragment.EntryBytesMax, Encrypt: true, Durability: wpd.DurabilityJournal}
		large, small := must(c.Create(ctx, "large", config)), must(c.Log(ctx, "t~0"))
		first := w.transfer(c, "first")
		first.ID = "x"
		must(c.AppendAtomic(ctx, first))
		w.move(1, shardOf("x"))
		w.move(2, "large", "t~0")

		data := make([]byte, txn.AtomicBytesMax-txn.Size{Items: 1002}.Bytes())
		must(rand.NewChaCha8([32]byte{}).Read(data))
		a := wpd.Atomic{ID: "x", Sequence: 1, Parts: []wpd.Part{{Writer: must(large.Writer(ctx, wpd.Exclusive()))}, {Log: small}}}
		rest := data
		add := func(part, n int) {
			a.Parts[part].Entries = append(a.Parts[part].Entries, wpd.Entry{Data: rest[:n]})
			rest = rest[n:]
		}
		add(0, fragment.EntryBytesMax)
		add(0, len(rest)-1000*100)
		for range 1000 {
			add(1, 100)
		}
		acks := must(c.AppendAtomic(ctx, a))
		require.Equal(w, []wpd.LSN{1, 3, 3, 1003}, []wpd.LSN{acks[0].From, acks[0].To, acks[1].From, acks[1].To})

		w.Kill(2)
		var stored []byte
		for i, log := range []*wpd.Log{large, small} {
			for e, err := range log.Read(ctx, wpd.From(acks[i].From), wpd.Linearizable()) {
				stored = append(stored, must(e.Data, err)...)
			}
		}
		require.True(w, bytes.Equal(data, stored))

		a.Parts[1].Entries[0].Data = make([]byte, 101)
		_, err := c.AppendAtomic(ctx, a)
		require.Equal(w, &wpd.LimitError{What: "bytes of an atomic append", Limit: txn.AtomicBytesMax, Value: txn.AtomicBytesMax + 1}, err)
	}, testcluster.WithEncryption())
}
