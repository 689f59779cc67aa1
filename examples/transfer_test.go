package examples_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/examples/transfer"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The teller and the node of one account die when only the other account has its entry.
func TestTransferThroughKill(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), testcluster.New(t, 3)
		teller := transfer.Teller{Client: c.Client(), Name: "teller"}
		alice, err := teller.Client.Create(ctx, "alice", wpd.LogConfig{})
		require.NoError(t, err)
		bob, err := teller.Client.Create(ctx, "bob", wpd.LogConfig{})
		require.NoError(t, err)
		moved := func() int {
			debit, err := transfer.Balance(ctx, alice)
			require.NoError(t, err)
			credit, err := transfer.Balance(ctx, bob)
			require.NoError(t, err)
			require.Zero(t, debit+credit)
			return credit
		}
		require.NoError(t, teller.Transfer(ctx, 1, alice, bob, 10))
		for i, name := range []string{"alice", "bob"} {
			_, err := c.Node(i).Node().MoveLog(ctx, name, c.Node(i).Name)
			require.NoError(t, err)
		}

		held := c.Node(1).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		life, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.Error(t, teller.Transfer(life, 2, alice, bob, 5))
		tail, err := alice.Tail(ctx, wpd.Linearizable())
		require.NoError(t, err)
		require.Greater(t, tail, wpd.LSN(3), "the debit is stored, after the first transfer and its marker")
		c.Kill(1)
		held.Release()
		require.Equal(t, 10, moved())

		for range 2 {
			require.NoError(t, teller.Transfer(ctx, 2, alice, bob, 5))
			require.Equal(t, 15, moved())
		}
	})
}

func TestTrimmedAccountHasNoBalance(t *testing.T) {
	ctx, account := t.Context(), newLog(t)
	writer, err := account.Writer(ctx)
	require.NoError(t, err)
	_, err = writer.AppendBatch(ctx, []wpd.Entry{{Data: []byte("+10")}, {Data: []byte("-3")}})
	require.NoError(t, err)
	require.NoError(t, writer.Close())
	_, err = account.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("10"), wpd.SnapshotOptions{Trim: true})
	require.NoError(t, err)

	_, err = transfer.Balance(ctx, account)
	require.ErrorAs(t, err, new(*wpd.TrimmedError))
}
