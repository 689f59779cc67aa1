package postgres

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReceiverTakesNoOtherClustersPlace(t *testing.T) {
	recovered := commitSettings{Standby: "main", place: place{Origin: "before the recovery", Slot: "custom"}}
	for name, c := range map[string]struct {
		earlier                 commitSettings
		slot, standby, onServer string
		takeOver, refused       bool
	}{
		"first start":               {slot: "wpd_db", standby: "wpd"},
		"second cluster":            {slot: "wpd_db", standby: "wpd", onServer: "wpd_db", refused: true},
		"only its own slot":         {slot: "drill", standby: "WPD", onServer: "wpd_db", refused: true},
		"only its own name":         {slot: "wpd_db", standby: "drill", onServer: "wpd_db", refused: true},
		"its own slot and name":     {slot: "drill", standby: "drill", onServer: "wpd_db"},
		"recovered":                 {earlier: recovered, slot: "drill", standby: "main", onServer: "custom", refused: true},
		"recovered, at a successor": {earlier: recovered, slot: "custom", standby: "main"},
		"told to":                   {earlier: recovered, slot: "custom", standby: "main", onServer: "custom", takeOver: true},
	} {
		r := &receiver{ReceiveConfig: ReceiveConfig{Name: "db", Slot: c.slot, TakeOver: c.takeOver}}
		err := r.checkSlots(t.Context(), c.earlier, c.standby, func(_ context.Context, slot string) (Position, error) {
			if slot == c.onServer {
				return 1, nil
			}
			return 0, nil
		})
		if c.refused {
			require.ErrorIs(t, err, ErrConflict, name)
		} else {
			require.NoError(t, err, name)
		}
	}
}
