package bench

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/testlevel"
	"github.com/wpd-io/wpd/node"
)

// TestFailover kills the writer, twice, under load: once it leads as well.
func TestFailover(t *testing.T) {
	testlevel.FullOnly(t, "measures a cluster of real processes")
	t.Parallel()
	r := benchSeveral[failoverResult](t, "failover --rounds 2 --rate 200")
	require.True(t, r.Verified)
	require.Equal(t, 2, r.Rounds)
	require.Equal(t, 1, r.Leaders)
	require.Equal(t, 1, r.Followers)
	require.Greater(t, r.Acknowledged, int64(100))
	require.Equal(t, float64(node.LeaseTTLDefault.Milliseconds()), r.TTL)
	for _, ms := range r.All {
		require.Greater(t, ms, 1000.0, "nothing takes over before a lease has lapsed: was anything killed?")
	}
}

// TestFailoverJSON: what a result is compared by, and its verdict, are among its
// fields.
func TestFailoverJSON(t *testing.T) {
	b, err := json.Marshal(failoverResult{Case: "failover", Nodes: 3, Rate: 500, Leading: 0.5, verification: verified(errors.New("gone"))})
	require.NoError(t, err)
	for _, field := range []string{`"nodes":3`, `"rate":500`, `"leading":0.5`, `"verified":false`, `"verify_problem":"gone"`} {
		require.Contains(t, string(b), field)
	}
}
