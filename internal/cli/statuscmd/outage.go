package statuscmd

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// outageStatus is an outage of a node's bucket.
type outageStatus struct {
	Since   time.Time `json:"since"`
	Seconds float64   `json:"seconds"`
	Cause   string    `json:"cause"`
}

// outageOf returns nil if there is none.
func outageOf(o *adminv1.Outage, nowMicros int64) *outageStatus {
	if o == nil {
		return nil
	}
	return &outageStatus{
		Since:   time.UnixMicro(o.GetSinceMicros()).UTC(),
		Seconds: output.Round(float64(nowMicros-o.GetSinceMicros()) / 1e6),
		Cause:   o.GetCause(),
	}
}

func (o *outageStatus) text() string {
	return fmt.Sprintf("its bucket has been failing for %s, since %s", uptimeText(o.Seconds), o.Since.Local().Format(time.DateTime))
}
