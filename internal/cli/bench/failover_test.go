package bench

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

// TestFailover kills the writer, twice, under load: once it leads as well.
func TestFailover(t *testing.T) {
	testenv.FullOnly(t, "measures a cluster of real processes")
	t.Parallel()
	r := benchSeveral[failoverResult](t, "failover --rounds 2 --rate 200")
	require.True(t, r.Verified)
	require.Equal(t, 2, r.Rounds)
	require.Equal(t, 1, r.Leaders)
	require.Equal(t, 1, r.Followers)
	require.Greater(t, r.Acknowledged, int64(100))
	require.Equal(t, float64(node.LeaseTTLDefault.Milliseconds()), r.TTL)
	require.Len(t, r.All, 2)
}

// TestFailoverSignals: a paused writer is replaced only after the voters have pinged it, and one that is terminated has its idle logs too.
func TestFailoverSignals(t *testing.T) {
	testenv.FullOnly(t, "measures a cluster of real processes")
	t.Parallel()
	r := benchSeveral[failoverResult](t, "failover --rounds 1 --rate 200 --signal TERM --logs 20 --journal")
	require.True(t, r.Verified)
	require.Positive(t, r.Max)
	if devcluster.PauseSignal != nil {
		r = benchSeveral[failoverResult](t, "failover --rounds 1 --rate 200 --signal STOP")
		require.True(t, r.Verified)
		ping := health.LimitsFor(node.LeaseTTLDefault, 0).Ping
		require.Greater(t, r.Max, float64(ping.Milliseconds()), "nothing takes over before the pings have failed: was anything paused?")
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
