package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestCountPassesOverLosses(t *testing.T) {
	l := newLog(t, "- -? a a+")
	s := &stream{log: l, next: 1, to: l.tail()}
	n, end, err := Count(t.Context(), s)
	require.NoError(t, err)
	require.EqualValues(t, 2, n)
	require.EqualValues(t, 4, end)
	require.True(t, s.closed)
}

func TestResumedReadWaitsForTheSameTransactions(t *testing.T) {
	linearizable := api.ReadRequest{Level: api.Level{Linearizable: true}}
	require.Equal(t, api.Level{AtLeast: 8}, Resumed(linearizable, 9))
	require.Equal(t, linearizable.Level, Resumed(linearizable, 0), "no chunk has arrived")
	require.Equal(t, api.Level{AtLeast: 3}, Resumed(api.ReadRequest{Level: api.Level{AtLeast: 3}}, 9))

	byDefault := api.ReadRequest{Level: api.Level{Linearizable: true, ByDefault: true}}
	require.Equal(t, api.Level{AtLeast: 8, ByDefault: true}, Resumed(byDefault, 9))
	byDefault.Limit = 100
	require.Equal(t, byDefault.Level, Resumed(byDefault, 9), "that tail may be unconfirmed")
}
