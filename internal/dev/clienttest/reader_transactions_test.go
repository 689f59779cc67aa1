package clienttest

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

// readFrom returns the position and the error at which a read ends.
func readFrom(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (wpd.LSN, error) {
	r, err := log.Reader(t.Context(), from, opts...)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	err = readToEnd(t, r)
	return r.Position(), err
}

// readPrefixToEnd returns the number of entries, and the error at which a read of all logs ends.
func readPrefixToEnd(t *testing.T, c *wpd.Client, o wpd.PrefixOptions) (n int, _ error) {
	r, err := c.ReadPrefix(t.Context(), "", o)
	require.NoError(t, err)
	defer r.Close()
	for {
		page, err := r.Next(t.Context())
		if err != nil {
			return n, err
		}
		n += len(page.Entries)
	}
}

func TestDefaultReadWaitsForOpenTransactions(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1")
		producer := c.Kafka(kgo.TransactionalID("billing"), kgo.TransactionTimeout(10*time.Minute))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
		put(t, log, "b=2")

		want := &wpd.OpenTransactionError{LSN: 2, Log: "t", LogID: log.ID(), Transactions: "billing"}
		for i, from := range []wpd.Position{wpd.Earliest, wpd.From(2), wpd.Last(1)} {
			at, err := c.Dial("reader", i).Log(t.Context(), "t")
			require.NoError(t, err)
			for _, limit := range []uint64{0, 9} {
				began := time.Now()
				_, err = readFrom(t, at, from, wpd.Limit(limit))
				require.Equal(t, want, err)
				require.InDelta(t, 20, time.Since(began).Seconds(), 2)
			}
			next, err := readFrom(t, at, wpd.Earliest, wpd.AllowStale(), wpd.OnWarning(func(error) {}))
			require.Equal(t, io.EOF, err)
			require.EqualValues(t, 2, next)
		}
		_, err := readPrefixToEnd(t, c.Client(), wpd.PrefixOptions{})
		require.Equal(t, want, err)
		n, err := readPrefixToEnd(t, c.Client(), wpd.PrefixOptions{AllowStale: true})
		require.Equal(t, io.EOF, err)
		require.Equal(t, 1, n)

		ended := make(chan struct{})
		go func() {
			defer close(ended)
			time.Sleep(10 * time.Second)
			assert.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
		}()
		prefixEntries := make(chan int, 1)
		go func() {
			n, err := readPrefixToEnd(t, c.Client(), wpd.PrefixOptions{})
			assert.Equal(t, io.EOF, err)
			prefixEntries <- n
		}()
		next, err := readFrom(t, log, wpd.Earliest)
		require.Equal(t, io.EOF, err)
		require.EqualValues(t, 5, next, "past the marker")
		require.Equal(t, 3, <-prefixEntries)
		<-ended
	})
}
