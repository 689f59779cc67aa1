package gccmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestParseWindow(t *testing.T) {
	for s, want := range map[string]time.Duration{"Off": 0, "0": 0, "1s": time.Second, "365d": 365 * 24 * time.Hour} {
		got, err := parseWindow(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for s, says := range map[string]string{"24": "or off", "999ms": "a second to 365 days", "366d": "a second to 365 days", "-1h": "a second to 365 days"} {
		_, err := parseWindow(s)
		require.ErrorContains(t, err, says, s)
	}
}

func TestStatusSaysWhetherItemsExpire(t *testing.T) {
	for want, s := range map[string]Status{
		"off":                      {},
		"off, with 1 item left":    {TrashItems: 1},
		"0 items, kept for 30.0 s": {TrashWindowSeconds: 30, Paused: true},
		"2 items, kept for 30.0 s; none expires during the pause": {TrashWindowSeconds: 30, TrashItems: 2, Paused: true},
	} {
		require.Equal(t, want, s.trashText())
	}
}

func TestAdviceAfterAFailedRestore(t *testing.T) {
	expired := wpd.TrashItem{ID: 7, Name: "clicks~0"}
	kept := wpd.TrashItem{ID: 7, Name: "orders", Expires: time.Now().Add(time.Hour)}
	for _, c := range []struct {
		err      error
		item     wpd.TrashItem
		as, want string
	}{
		{wpd.ErrUncertain, kept, "old", "wpd trash restore orders --id 7 --as old finishes it; if that does not find the item, the restore is done"},
		{wpd.ErrExists, kept, "", "wpd trash restore orders --id 7 --as orders-restored; " +
			"or delete the present orders, which takes its entries to the trash, and then: wpd trash restore orders --id 7"},
		{wpd.ErrExists, expired, "", "wpd trash restore 'clicks~0' --id 7 --as clicks-0-restored"},
		{wpd.ErrExists, expired, "clicks-0-restored", "wpd trash restore 'clicks~0' --id 7 --as clicks-0-restored-2"},
	} {
		err := adviseOnItem(c.err, c.item, c.as)
		require.ErrorIs(t, err, c.err)
		_, try := exit.Classify(err)
		require.Equal(t, c.want, try)
	}
}
