package logservice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Info answers with what a node knows, as a read with the zero api.Level does. The calls for users confirm the
// tail, and set api.LogInfo.TailUnconfirmed where they cannot.

// describeWait bounds the confirmation of one log. Operators need the rest of its description during an outage.
const describeWait = 2 * time.Second

// Describe is s.Info with a confirmed tail.
func Describe(ctx context.Context, s Logs, log fragment.LogID) (api.LogInfo, error) {
	confirming, cancel := context.WithTimeout(ctx, describeWait)
	defer cancel()
	tail, _, unconfirmed := s.Tail(confirming, log, api.DefaultLevel())
	if errors.Is(unconfirmed, api.ErrClosed) || errors.Is(unconfirmed, context.Canceled) { // as at a superseded node
		return api.LogInfo{}, unconfirmed
	}
	info, err := s.Info(ctx, log, api.WithSizes)
	if err != nil {
		return api.LogInfo{}, err
	}
	info.TailUnconfirmed = unconfirmed != nil
	info.Tail = max(info.Tail, tail)
	return info, nil
}

// CheckConfirmed fails if a log has TailUnconfirmed. The error names the first, and the way to accept less.
func CheckConfirmed(logs ...api.LogInfo) error {
	i := slices.IndexFunc(logs, func(l api.LogInfo) bool { return l.TailUnconfirmed })
	if i < 0 {
		return nil
	}
	return api.OfferStale(fmt.Errorf("%w: log %s may have acknowledged entries beyond the tail shown, because its writer node or the leader does not answer",
		api.ErrUnavailable, logs[i].Name))
}
