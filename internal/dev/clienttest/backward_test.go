package clienttest

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// readBackward returns the LSNs of a backward read, and its error.
func readBackward(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (lsns []wpd.LSN, _ error) {
	for e, err := range log.Read(t.Context(), from, append(opts, wpd.Backward())...) {
		if err != nil {
			return lsns, err
		}
		lsns = append(lsns, e.LSN)
	}
	return lsns, nil
}

func wantBackward(t *testing.T, log *wpd.Log, want []wpd.LSN, wantErr error, from wpd.Position, opts ...wpd.ReadOption) {
	t.Helper()
	for _, where := range []string{"", "true"} {
		got, err := readBackward(t, log, from, append(opts, wpd.Where(where))...)
		require.Equal(t, wantErr, err, where)
		require.Equal(t, want, got, where)
	}
}

func TestBackwardPositions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := newValueLog(t, testcluster.New(t, 1).Client(), "log", smallEntries)
		wantBackward(t, l.Log, nil, nil, wpd.Tail)
		var times []time.Time // before each entry
		for range 5 {
			time.Sleep(time.Second)
			times = append(times, time.Now())
			l.append("x")
		}
		wantBackward(t, l.Log, []wpd.LSN{3, 2}, nil, wpd.At(times[3]), wpd.Until(times[1]))
		wantBackward(t, l.Log, nil, nil, wpd.From(2), wpd.To(4))
		wantBackward(t, l.Log, nil, &wpd.BeyondTailError{LSN: 7, Tail: 6}, wpd.From(7))

		r, err := l.Reader(ctx, wpd.From(2), wpd.Backward(), wpd.Limit(1))
		require.NoError(t, err)
		require.NoError(t, r.Close())
		_, err = r.Next(ctx)
		require.ErrorIs(t, err, wpd.ErrClosed)

		require.NoError(t, l.Trim(ctx, 3))
		wantBackward(t, l.Log, []wpd.LSN{5, 4, 3}, nil, wpd.Tail)
		wantBackward(t, l.Log, nil, nil, wpd.From(3))
		wantBackward(t, l.Log, nil, &wpd.TrimmedError{LSN: 2, First: 3}, wpd.From(2))
		wantBackward(t, l.Log, []wpd.LSN{5, 4, 3}, &wpd.TrimmedError{LSN: 1, First: 3}, wpd.Tail, wpd.To(1))

		value := l.appendValue(bytes.NewReader(randomBytes(3 * chunkBytes)))
		l.append("x")
		l.abandon()
		wantBackward(t, l.Log, []wpd.LSN{value + 1}, &wpd.LargeValueError{LSN: value, Size: 3 * chunkBytes}, wpd.Tail)
		wantBackward(t, l.Log, []wpd.LSN{value + 1, value, 5}, nil, wpd.Tail, wpd.LargeValues(), wpd.Limit(3))

		for _, from := range []wpd.Position{wpd.Earliest, wpd.Last(2)} {
			_, err = readBackward(t, l.Log, from)
			require.ErrorIs(t, err, wpd.ErrInvalid)
		}
		for _, option := range []wpd.ReadOption{wpd.Follow(), wpd.OnCaughtUp(func(wpd.LSN) {})} {
			_, err = readBackward(t, l.Log, wpd.Tail, option)
			require.ErrorIs(t, err, wpd.ErrInvalid)
		}
		_, err = l.CursorReader(ctx, "c", wpd.Tail, wpd.Backward())
		require.ErrorIs(t, err, wpd.ErrInvalid)
	})
}

func TestBackwardWaitsForOpenTransactions(t *testing.T) {
	withBothDurabilities(t, wpd.LogConfig{}, func(t *testing.T, c *kafkatest.Cluster, log *wpd.Log) {
		put(t, log, "a=1")
		producer := c.Kafka(kgo.TransactionalID("billing"), kgo.TransactionTimeout(10*time.Minute))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
		put(t, log, "b=2")
		time.Sleep(time.Second)

		waited := &wpd.OpenTransactionError{LSN: 2, Log: "t", LogID: log.ID(), Transactions: "billing"}
		wantBackward(t, log, nil, waited, wpd.Tail)
		wantBackward(t, log, nil, waited, wpd.From(4), wpd.AllowStale())
		wantBackward(t, log, []wpd.LSN{1}, nil, wpd.Tail, wpd.AllowStale(), wpd.OnWarning(func(error) {}))
		for _, limit := range []uint64{0, 1} {
			wantBackward(t, log, []wpd.LSN{1}, &wpd.OpenTransactionError{LSN: 2}, wpd.Tail, wpd.AllowStale(), wpd.Strict(), wpd.Limit(limit))
		}

		ended := make(chan error)
		time.AfterFunc(10*time.Second, func() { ended <- producer.EndTransaction(t.Context(), kgo.TryCommit) })
		wantBackward(t, log, []wpd.LSN{3, 2, 1}, nil, wpd.Tail)
		assert.NoError(t, <-ended)
	})
}

func TestBackwardReportsValuesReplacedAfterItsStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		log, err := c.Node(0).Client().Create(ctx, "t", wpd.LogConfig{Compaction: forgetful})
		require.NoError(t, err)
		put(t, log, "a=1", "b=1", "c=1")
		page, err := log.Reader(ctx, wpd.Tail, wpd.Backward(), wpd.Limit(1))
		require.NoError(t, err)
		defer page.Close()
		require.Equal(t, io.EOF, readToEnd(t, page))
		put(t, log, "a=2")
		_, err = c.Client().RunGC(ctx)
		require.NoError(t, err)

		next := wpd.Resume(page.Position(), page.TombstonesFrom())
		wantBackward(t, log, []wpd.LSN{2}, &wpd.ReplacedValuesError{LSN: 4, CleanedTo: 5}, next)
		wantBackward(t, log, []wpd.LSN{2}, nil, wpd.From(page.Position()))
		wantBackward(t, log, []wpd.LSN{4, 3, 2}, nil, wpd.Tail)
	})
}

// A node frees what it holds for a reader that stalls, also in the middle of a chunk.
func TestBackwardSurvivesStallsAndRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		l := newValueLog(t, c.Client(), "log", wpd.LogConfig{})
		const entries = 100
		data := randomBytes(400 << 10)
		for range entries {
			l.w.AppendAsync(ctx, wpd.Entry{Data: data})
		}
		require.NoError(t, l.w.Close())
		for _, where := range []string{"", "true"} {
			want := wpd.LSN(entries)
			for e, err := range l.Read(ctx, wpd.Tail, wpd.Backward(), wpd.Where(where), wpd.Limit(entries-5)) {
				require.NoError(t, err)
				require.Equal(t, want, e.LSN)
				require.True(t, bytes.Equal(data, e.Data))
				want--
				if want%7 == 0 {
					time.Sleep(2 * time.Second)
				}
				if want == entries-10 {
					c.Kill(0)
					c.Start(0)
				}
			}
			require.EqualValues(t, 5, want)
		}
	})
}
