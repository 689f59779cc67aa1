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
		_, err := r.checkSlots(t.Context(), c.earlier, true, c.standby, func(_ context.Context, slot string) (Position, error) {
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

func TestAdmissionCountsOnlyForItsSlotAndName(t *testing.T) {
	last := commitSettings{Standby: "wpd", place: place{Origin: "before the recovery", Slot: "wpd_db"}}
	run := func(arrived bool, slot, standby string, takeOver bool) error {
		r := &receiver{ReceiveConfig: ReceiveConfig{Name: "db", Slot: slot, TakeOver: takeOver}}
		others, err := r.checkSlots(t.Context(), last, arrived, standby, func(_ context.Context, slot string) (Position, error) {
			if slot == "wpd_db" {
				return 1, nil
			}
			return 0, nil
		})
		if err == nil {
			last = commitSettings{Standby: standby, place: place{Origin: "after", Slot: slot, Others: others}}
		}
		return err
	}
	require.NoError(t, run(true, "drill", "drill", true))
	require.NoError(t, run(false, "second", "second", false))
	require.ErrorIs(t, run(false, "wpd_db", "drill", false), ErrConflict)
	require.ErrorIs(t, run(false, "drill", "wpd", false), ErrConflict)

	require.NoError(t, run(false, "drill", "wpd", true))
	require.NoError(t, run(false, "drill", "wpd", false))
	require.ErrorIs(t, run(false, "wpd_db", "wpd", false), ErrConflict)

	require.NoError(t, run(false, "wpd_db", "wpd", true))
	require.NoError(t, run(false, "wpd_db", "wpd", false))
	require.Empty(t, last.Others)
}
