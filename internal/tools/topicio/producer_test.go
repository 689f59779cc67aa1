package topicio_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/records"
)

// appender answers with its errors in turn, and repeats the last.
type appender struct {
	answers   []error
	logs      []wpd.LogID
	producers []int64
	sequences []int32
}

func (a *appender) AppendRecords(_ context.Context, _ string, log wpd.LogID, batch []byte) (wpd.LSN, error) {
	var b kmsg.RecordBatch
	if err := b.ReadFrom(batch); err != nil {
		return 0, err
	}
	err := a.answers[min(len(a.logs), len(a.answers)-1)]
	a.logs = append(a.logs, log)
	a.producers = append(a.producers, b.ProducerID)
	a.sequences = append(a.sequences, b.FirstSequence)
	return 7, err
}

func (w *world) batch() []byte {
	b, err := records.Record{Value: []byte("v")}.Batch(records.None, 1000)
	require.NoError(w, err)
	return b
}

func TestProducerNumbersTheBatchesOfEachPartition(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		a := &appender{answers: []error{nil, wpd.ErrUnavailable, wpd.ErrUncertain, nil, wpd.ErrInvalid, nil}}
		p := topicio.NewProducer(a, w.open())
		stored := func(partition int) {
			lsn, err := p.Append(w.Context(), partition, w.batch())
			require.NoError(w, err)
			require.EqualValues(w, 7, lsn)
		}
		stored(0)
		stored(0) // at the third attempt
		_, err := p.Append(w.Context(), 0, w.batch())
		require.ErrorIs(w, err, wpd.ErrInvalid)
		stored(0)
		stored(1)

		require.Equal(w, []int32{0, 1, 1, 1, 2, 2, 0}, a.sequences)
		require.Equal(w, []wpd.LogID{1, 1, 1, 1, 1, 1, 2}, a.logs)
		require.GreaterOrEqual(w, a.producers[0], int64(0), "a negative id is not idempotent")
		for _, id := range a.producers {
			require.Equal(w, a.producers[0], id)
		}
	})
}

func TestProducerSaysWhetherTheBatchMayBeStored(t *testing.T) {
	for _, c := range []struct {
		answers   []error
		uncertain bool
	}{
		{[]error{wpd.ErrUnavailable}, false},
		{[]error{wpd.ErrUnavailable, wpd.ErrNotAllowed}, false},
		{[]error{wpd.ErrUncertain}, true},
		{[]error{wpd.ErrUncertain, wpd.ErrUnavailable}, true},
		{[]error{wpd.ErrUncertain, wpd.ErrInvalid}, true},
		{[]error{wpd.ErrUnauthenticated}, true},
	} {
		inWorld(t, 1, func(w *world) {
			ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
			defer cancel()
			_, err := topicio.NewProducer(&appender{answers: c.answers}, w.open()).Append(ctx, 0, w.batch())
			require.ErrorContains(w, err, c.answers[len(c.answers)-1].Error())
			require.Equal(w, c.uncertain, errors.Is(err, wpd.ErrUncertain), "%v", c.answers)
		})
	}
}
