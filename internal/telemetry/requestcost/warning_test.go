package requestcost

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWarning(t *testing.T) {
	require.Empty(t, Warning(100, 0))
	require.Contains(t, Warning(993, 0), "$993 a month at this rate: set request_budget")
	require.Empty(t, Warning(90, 10))
	require.Empty(t, Warning(510, 500), "the operator has agreed to that")
	require.Contains(t, Warning(300, 50), "although request_budget is 50")
}
