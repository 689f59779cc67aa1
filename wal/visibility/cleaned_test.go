package visibility

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Block implements Blocks, with a block for each entry.
func (l *testLog) Block(ctx context.Context, lsn fragment.LSN) (fragment.Batch, error) {
	if l.lost[lsn] {
		return fragment.Batch{}, lossAt(lsn)
	}
	return l.batches[lsn-1], ctx.Err()
}

func TestCleanedGoesOnBehindALoss(t *testing.T) {
	l := newLog(t, "-? -")
	part, err := Cleaned(t.Context(), l, 1)
	require.NoError(t, err)
	require.Equal(t, Part{From: 1, To: 2, Lost: lossAt(1)}, part)

	part, err = Cleaned(t.Context(), l, part.To)
	require.NoError(t, err)
	require.Equal(t, Part{From: 2, To: 3, Batch: l.batches[1]}, part)
	require.Equal(t, Part{From: 2, To: 3}, part.Skipped())
	loss := &api.DataLossError{Log: 7, From: 2, To: 3, Object: "object", Err: ErrMarkerLost}
	require.Equal(t, Part{From: 2, To: 3, Lost: loss}, part.AsLost(7, "object", ErrMarkerLost))

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Cleaned(ended, l, 2)
	require.ErrorIs(t, err, context.Canceled, "any other error is no loss")
}

func TestEndAfterCleaning(t *testing.T) {
	require.EqualValues(t, 10, EndAfterCleaning(10, 8, 0), "the cleaning ends before the tail")
	require.EqualValues(t, 15, EndAfterCleaning(10, 15, 0))
	require.EqualValues(t, 15, EndAfterCleaning(10, 15, 20))
	require.EqualValues(t, 12, EndAfterCleaning(10, 15, 12), "never beyond what the caller has asked for")
}
