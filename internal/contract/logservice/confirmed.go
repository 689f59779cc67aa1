package logservice

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

// Info and List of api.Service answer with what a node knows, as a read with the zero api.Level does. The calls for
// users confirm the tails, and set api.LogInfo.TailUnconfirmed where they cannot.

// describeWait bounds the confirmation of one log. Operators need the rest of its description during an outage.
const describeWait = 2 * time.Second

// Describe is s.Info with a confirmed tail.
func Describe(ctx context.Context, s api.Service, log fragment.LogID) (api.LogInfo, error) {
	confirming, cancel := context.WithTimeout(ctx, describeWait)
	defer cancel()
	tail, unconfirmed := s.Tail(confirming, log, readopts.DefaultLevel())
	info, err := s.Info(ctx, log)
	if err != nil {
		return api.LogInfo{}, err
	}
	info.TailUnconfirmed = unconfirmed != nil
	info.Tail = max(info.Tail, tail)
	return info, nil
}

// Confirming returns a view of logs whose Info and List confirm the tails.
func Confirming(logs Logs) api.Service { return confirming{logs} }

type confirming struct{ Logs }

func (c confirming) Info(ctx context.Context, log fragment.LogID) (api.LogInfo, error) {
	return Describe(ctx, c.Logs, log)
}

func (c confirming) List(ctx context.Context, prefix, after string, limit int) ([]api.LogInfo, error) {
	return c.ListConfirmed(ctx, prefix, after, limit)
}

// ErrUnconfirmed ends a listing in which some logs have api.LogInfo.TailUnconfirmed.
var ErrUnconfirmed = fmt.Errorf("%w: no writer node or leader confirms the tail", api.ErrUnavailable)

// CheckConfirmed returns ErrUnconfirmed, with the first log concerned and the way to accept less, or else nil.
func CheckConfirmed(logs ...api.LogInfo) error {
	i := slices.IndexFunc(logs, func(l api.LogInfo) bool { return l.TailUnconfirmed })
	if i < 0 {
		return nil
	}
	return readopts.OfferStale(fmt.Errorf("log %s: %w", logs[i].Name, ErrUnconfirmed))
}

// KnownInfo describes a log for a caller that needs no current tail.
func KnownInfo(ctx context.Context, log LogHolder) (api.LogInfo, error) {
	return Of(log).Info(ctx, log.ID())
}

// KnownLogs lists the logs under a prefix for a caller that needs no current tails. It ends after an error.
func KnownLogs(ctx context.Context, h Holder, prefix string) iter.Seq2[api.LogInfo, error] {
	return func(yield func(api.LogInfo, error) bool) {
		for after := ""; ; {
			page, err := Of(h).List(ctx, prefix, after, 0)
			if err != nil {
				yield(api.LogInfo{}, err)
			}
			if err != nil || len(page) == 0 {
				return
			}
			for _, info := range page {
				if !yield(info, nil) {
					return
				}
			}
			after = page[len(page)-1].Name
		}
	}
}
