package gccmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
)

func TestUsageHasACostOnlyWithPrices(t *testing.T) {
	var u wpd.Usage
	u.Bytes = 100 << 30
	u.Requests.Create = 1000
	require.Nil(t, duOf(u, nil).Total.Dollars)

	prices, err := requestbudget.PricesOf("", []string{"s3"})
	require.NoError(t, err)
	total := duOf(u, prices).Total
	require.Positive(t, *total.StorageDollars)
	require.Positive(t, *total.RequestDollars)
	require.InDelta(t, *total.StorageDollars+*total.RequestDollars, *total.Dollars, 0.01)
}

func TestOnlyACompactedLogHasAnUncleanedShare(t *testing.T) {
	u := wpd.Usage{Logs: []wpd.LogUsage{
		{Name: "plain"},
		{Name: "table", Compacted: true, UncleanedBytes: 25, Space: wpd.Space{LiveBytes: 100}},
		{Name: "empty", Compacted: true},
	}}
	logs := duOf(u, nil).Logs
	require.Nil(t, logs[0].UncleanedShare)
	require.Equal(t, 0.25, *logs[1].UncleanedShare)
	require.Zero(t, *logs[2].UncleanedShare, "JSON has no NaN")
}

func TestOnlyMissingSpaceMakesTheFiguresIncomplete(t *testing.T) {
	var warnings strings.Builder
	requests := gc.RequestsLeftOut + "n2"
	require.NoError(t, checkSpaceComplete(&warnings, []string{requests}))
	require.Contains(t, warnings.String(), requests)
	require.EqualError(t, checkSpaceComplete(&warnings, []string{"chain 7", requests}), "the figures are incomplete, because they leave out: chain 7")
}
