package statuscmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestStatusCost(t *testing.T) {
	t.Parallel()
	from, to := statsAt(1), statsAt(3)
	require.Nil(t, costOf(from, to, nil, 0, requestbudget.WithDataDir), "a node that does not count its requests")
	from.Requests, to.Requests = &adminv1.RequestCounts{Create: 10, Read: 5}, &adminv1.RequestCounts{Create: 18, Read: 25}
	s3, err := requestbudget.PricesOf("s3://x", nil)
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

func TestStatusShowsJournalBuckets(t *testing.T) {
	const a, b = "s3://a--use1-az4--x-s3", "file:///b"
	from, to := statsAt(1), statsAt(2)
	to.Requests = &adminv1.RequestCounts{Create: 1}
	from.JournalBuckets = []*adminv1.JournalBucketCounts{{Url: a}, {Url: b}}
	to.JournalBuckets = []*adminv1.JournalBucketCounts{
		{Url: a, Requests: &adminv1.RequestCounts{Create: 100}, CreatedBytes: 1 << 20},
		{Url: b, Requests: &adminv1.RequestCounts{Create: 9}},
	}
	journals, err := journalCostsOf(from, to, nil)
	require.NoError(t, err)
	s3, _ := requestbudget.PricesOrS3("s3://x")
	s := statusOf(&adminv1.GetStatusResponse{Journals: &adminv1.Journals{
		Buckets: []*adminv1.JournalBucket{{Url: a}, {Url: b, Problem: "it was emptied"}},
		Sealing: []*adminv1.SealingChain{{ChainEpoch: 7, Members: []string{a, b}, InBuckets: true}},
	}}, nodestats.Rates{})
	s.Cost = costOf(from, to, s3, 0, requestbudget.WithJournalBuckets, journals...)
	var text strings.Builder
	require.NoError(t, s.print(&text, output.Ink{}))
	// $12.96 for the bucket. The first journal bucket takes $292.90 for its creates, and $8.10 for their bytes.
	for _, want := range []string{
		a + "  works", b + "  cannot be used: it was emptied", "check those buckets",
		"110 requests/s, $313.96 a month", "1.00 MiB/s written, $301.00", "and the journal buckets cost $314",
	} {
		require.Contains(t, text.String(), want)
	}
	require.NotRegexp(t, "fsync|nodes", text.String())
}

func TestStatusPricesPacedCreatesByTheirAverage(t *testing.T) {
	at := func(micros int64, creates uint64) *adminv1.Stats {
		return &adminv1.Stats{NowMicros: micros, Requests: &adminv1.RequestCounts{Create: creates}}
	}
	status := &adminv1.GetStatusResponse{Bucket: "s3://b", RequestBudgetDollars: 50, EarlierRequests: at(0, 0)}
	s, err := readStatus(t.Context(), &fakeNode{stats: []*adminv1.Stats{at(99.5e6, 390), at(100e6, 400)}, status: status})
	require.NoError(t, err)
	require.InDelta(t, 259.2, *s.Cost.Dollars, 0.01)
	var text strings.Builder
	require.NoError(t, s.print(&text, output.Ink{}))
	require.Regexp(t, `4.00 requests/s over .* with a budget of \$50, \$51.84 a month`, text.String())
	require.NotContains(t, text.String(), "although")
}

func TestStatusNamesAChainThatItCouldNotSeal(t *testing.T) {
	j := journalOf(&adminv1.Journals{Unsealable: []*adminv1.UnsealableChain{{ChainEpoch: 9, NodeId: "n3", Members: []string{"s3://x"}}}})
	require.Contains(t, strings.Join(j.lines(output.Ink{}), "\n"), "could not seal chain 9 if n3 failed, because it lacks the journal buckets s3://x")
}
