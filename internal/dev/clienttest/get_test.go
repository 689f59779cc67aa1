package clienttest

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// atEachNode calls f with the log "t" at each node, embedded and dialled.
func atEachNode(t *testing.T, c *kafkatest.Cluster, f func(*wpd.Log)) {
	for _, i := range c.All() {
		for _, client := range []*wpd.Client{c.Node(i).Client(), c.Dial("reader", i)} {
			log, err := client.Log(t.Context(), "t")
			require.NoError(t, err)
			f(log)
		}
	}
}

func wantGet(t *testing.T, log *wpd.Log, lsn wpd.LSN, data string, opts ...wpd.ReadOption) {
	t.Helper()
	e, err := log.Get(t.Context(), lsn, opts...)
	require.NoError(t, err)
	require.Equal(t, lsn, e.LSN)
	require.Equal(t, data, string(e.Data))
}

func getError(t *testing.T, log *wpd.Log, lsn wpd.LSN, opts ...wpd.ReadOption) error {
	t.Helper()
	e, err := log.Get(t.Context(), lsn, opts...)
	require.Zero(t, e)
	return err
}

func TestGetSaysWhyThereIsNoEntry(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		ctx := t.Context()
		put(t, log, "a=1", "b=2")
		producer := c.Kafka(kgo.TransactionalID("x"))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
		require.NoError(t, log.Trim(ctx, 2))
		time.Sleep(time.Second)
		atEachNode(t, c, func(log *wpd.Log) {
			require.ErrorIs(t, getError(t, log, 0), wpd.ErrInvalid)
			require.ErrorIs(t, getError(t, log, 2, wpd.Follow()), wpd.ErrInvalid)
			require.Equal(t, &wpd.TrimmedError{LSN: 1, First: 2}, getError(t, log, 1))
			wantGet(t, log, 2, "2", wpd.Linearizable())
			require.Equal(t, &wpd.OpenTransactionError{LSN: 3}, getError(t, log, 3, wpd.AllowStale()))
			for _, lsn := range []wpd.LSN{4, 5, math.MaxUint64} {
				require.Equal(t, &wpd.BeyondTailError{LSN: lsn, Tail: 4}, getError(t, log, lsn))
			}
		})
		require.NoError(t, producer.EndTransaction(ctx, kgo.TryAbort))
		time.Sleep(time.Second)
		put(t, log, "c=5")
		atEachNode(t, c, func(log *wpd.Log) {
			wantGet(t, log, 5, "5")
			for _, lsn := range []wpd.LSN{3, 4} {
				err := getError(t, log, lsn)
				require.ErrorIs(t, err, wpd.ErrNoEntry)
				require.ErrorContains(t, err, "marker, or was aborted")
			}
		})
	})
}

func TestGetInTheCleanedPart(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{Compaction: forgetful}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1", "b=2", "a", "c=4")
		require.NoError(t, log.WaitUploaded(t.Context(), 4))
		expireTombstones(t, c.Client(), log, 3)
		atEachNode(t, c, func(log *wpd.Log) {
			wantGet(t, log, 2, "2")
			wantGet(t, log, 4, "4")
			for _, lsn := range []wpd.LSN{1, 3} {
				err := getError(t, log, lsn)
				require.ErrorIs(t, err, wpd.ErrNoEntry)
				require.ErrorContains(t, err, "compaction by key")
			}
		})
	})
}

func TestGetAtANodeThatLags(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		slow := testcluster.Link{Delay: 20 * time.Millisecond}
		c := testcluster.New(t, 3, testcluster.WithLinks(slow, testcluster.Link{}))
		log, err := c.Client().Create(ctx, "t", wpd.LogConfig{})
		require.NoError(t, err)
		put(t, log, "a=1")
		writer := c.Writer("t")
		atWriter, err := c.Node(writer).Client().Log(ctx, "t")
		require.NoError(t, err)
		w, err := atWriter.Writer(ctx)
		require.NoError(t, err)
		defer w.Close()
		atOther, err := c.Node((writer+1)%3).Client().Log(ctx, "t")
		require.NoError(t, err)
		wantGet(t, atOther, 1, "1", wpd.AtLeast(1))

		lsn, err := w.Append(ctx, []byte("2"))
		require.NoError(t, err)
		tail, err := atOther.Tail(ctx, wpd.AllowStale())
		require.NoError(t, err)
		require.Equal(t, lsn, tail, "the node does not know of the entry yet")
		wantGet(t, atOther, lsn, "2")
	})
}
