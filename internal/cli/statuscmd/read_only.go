package statuscmd

import (
	"fmt"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// readOnlyStatus tells how current a read-only instance is.
type readOnlyStatus struct {
	LookedS    float64 `json:"looked_seconds_ago"`
	ConfirmedS float64 `json:"confirmed_seconds_ago"`
}

func readOnlyOf(r *adminv1.ReadOnly, nowMicros int64) *readOnlyStatus {
	if r == nil {
		return nil
	}
	ago := func(micros int64) float64 { return output.Round(float64(max(nowMicros-micros, 0)) / 1e6) }
	return &readOnlyStatus{LookedS: ago(r.GetLookedMicros()), ConfirmedS: ago(r.GetConfirmedMicros())}
}

func (r *readOnlyStatus) text() string {
	return fmt.Sprintf("looked at the bucket %.1f s ago; proven complete as of %.1f s ago", r.LookedS, r.ConfirmedS)
}
