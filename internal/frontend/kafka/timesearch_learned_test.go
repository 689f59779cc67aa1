package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestLearnedBoundsStayFewAndTrue(t *testing.T) {
	const end = 2 * learnedMax * spanChunks
	var l learnedBounds
	for lsn := fragment.LSN(1); lsn < end; lsn++ {
		l.add(1, api.Chunk{From: lsn, To: lsn + 1}, fragment.BoundAt(int64(lsn)))
	}
	l.add(1, api.Chunk{From: 5, To: 6}, fragment.BoundAt(5))
	require.LessOrEqual(t, len(l.logs[1]), learnedMax)
	for lsn := fragment.LSN(1); lsn < end; {
		s := l.next(1, lsn, end)
		require.EqualValues(t, s.to-1, s.bound.Millis())
		lsn = s.to
	}
	require.Equal(t, timeSpan{from: end, to: end + 9}, l.next(1, end, end+9))
	require.Equal(t, timeSpan{from: 1, to: 9}, l.next(2, 1, 9))
}
