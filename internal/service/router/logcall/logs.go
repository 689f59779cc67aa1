// Package logcall is the part of the router that front ends link: the interface through which
// they reach logs, the function that resolves the log of a request, the table of what may be retried,
// and a single append with its retries. It does not depend on the engine.
package logcall

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Logs is the cluster's logs, wherever they are written.
type Logs interface {
	api.Service
	api.Retention
	api.Forks
	api.Writers
	// Limits returns the limits of a log's batches, without waiting.
	Limits(log fragment.LogID) (fragment.Limits, error)
	// TailAge is Tail, and how old the answer may be.
	TailAge(ctx context.Context, log fragment.LogID, l api.Level) (fragment.LSN, time.Duration, error)
}
