// MERGED Package idletest counts requests to the bucket, for tests of what an idle node costs.

package blobtest

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
)

// RequestCounter counts all requests but the read with which each node looks for a recovery.
type RequestCounter struct{ atomic.Int64 }

// Hook is for Faults.Hook.
func (r *RequestCounter) Hook(_ context.Context, op Op) error {
	if op.Kind != Read || !strings.HasPrefix(op.Key, fragment.IncarnationsPrefix()) {
		r.Add(1)
	}
	return nil
}
