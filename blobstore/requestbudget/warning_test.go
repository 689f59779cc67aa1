package requestbudget

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWarning(t *testing.T) {
	require.Empty(t, Warning(100, 0, WithDataDir))
	require.Contains(t, Warning(993, 0, WithDataDir), "$993 a month at this rate: set request_budget")
	require.Empty(t, Warning(90, 10, WithDataDir))
	require.Empty(t, Warning(510, 500, WithDataDir), "the operator has agreed to that")
	require.Contains(t, Warning(300, 50, WithDataDir), "although request_budget is 50")
	require.Regexp(t, `and the journal buckets cost \$993 .*to batch appends$`, Warning(993, 0, ModeOf(false, false, true)))
	require.Contains(t, Warning(993, 50, ModeOf(true, false, true)), "the bytes in journal buckets")
	for _, budget := range []int{0, 50} {
		require.Contains(t, Warning(300, budget, WithDataDir), "journal")
		require.Contains(t, Warning(300, budget, Stateless), "request_budget")
		require.NotContains(t, Warning(300, budget, Stateless), "journal")
		require.Contains(t, Warning(300, budget, ReadOnly), "$300")
		require.NotRegexp(t, "journal|request_budget", Warning(300, budget, ReadOnly))
	}
}
