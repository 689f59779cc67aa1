package logcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func TestShowListsAcceptedLosses(t *testing.T) {
	info := wpd.LogInfo{Name: "a", First: 1, Tail: 20}
	show := func() string {
		var b strings.Builder
		require.NoError(t, printLog(&b, output.Ink{}, info, sourceExists))
		return b.String()
	}
	require.NotContains(t, show(), "accepted loss")

	info.AcceptedLosses = []wpd.LostRange{{From: 2, To: 4}, {From: 12, To: 13}}
	require.Regexp(t, `accepted loss:? +LSNs \[2, 4\)\n *accepted loss:? +LSNs \[12, 13\)\n`, show())
	require.NotContains(t, show(), "lost keys")

	info.Cleaning.To = 10
	require.Regexp(t, `accepted loss:? +entries among the LSNs \[2, 4\)\n *accepted loss:? +LSNs \[12, 13\)\n *lost keys`, show())
}
