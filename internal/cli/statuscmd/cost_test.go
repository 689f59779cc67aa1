package statuscmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/internal/telemetry/price"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestStatusCost(t *testing.T) {
	t.Parallel()
	from, to := statsAt(1), statsAt(3)
	require.Nil(t, costOf(from, to, nil, 0, requestbudget.WithDataDir), "a node that does not count its requests")
	from.Requests, to.Requests = &adminv1.RequestCounts{Create: 10, Read: 5}, &adminv1.RequestCounts{Create: 18, Read: 25}
	s3, err := price.Of("s3://x", nil)
	require.NoError(t, err)
	// 4 creates and 10 reads a second for 30 days: 51.84 + 10.368 dollars.
	require.Equal(t, "14.0 requests/s, $62.21 a month at this rate  (list prices of requests: Amazon S3 Standard, 2025)", costOf(from, to, s3, 0, requestbudget.WithDataDir).text(output.Ink{}))
	require.Empty(t, costOf(from, to, s3, 0, requestbudget.WithDataDir).Warning)
	to.Requests.Create *= 10
	var text strings.Builder
	require.NoError(t, (&nodeStatus{Cost: costOf(from, to, s3, 0, requestbudget.WithDataDir)}).print(&text, output.Ink{}))
	require.Contains(t, text.String(), "a month at this rate: set request_budget (--request-budget DOLLARS)")
	require.Contains(t, costOf(from, to, s3, 50, requestbudget.WithDataDir).text(output.Ink{}), "with a budget of $50")
	require.Contains(t, costOf(from, to, s3, 50, requestbudget.WithDataDir).Warning, "although request_budget is 50")
}

func TestStatusNamesStatelessNode(t *testing.T) {
	for s, want := range map[*adminv1.GetStatusResponse]bool{
		{Bucket: "s3://b"}:                                true,
		{Bucket: "s3://b", DataDir: "/data"}:              false,
		{Bucket: "s3://b", ReadOnly: &adminv1.ReadOnly{}}: false,
		{Bucket: "mem://"}:                                false,
	} {
		var text strings.Builder
		require.NoError(t, statusOf(s, nodestats.Rates{}).print(&text, output.Ink{}))
		require.Equal(t, want, strings.Contains(text.String(), "stateless"), text.String())
	}
}
