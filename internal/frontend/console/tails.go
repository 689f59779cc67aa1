package console

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// logChoice names a log by one of its fields.
type logChoice struct {
	Name string `json:"name"`
	ID   uint64 `json:"id,string"`
}

// describeLog is GetLog. It sets tail_unconfirmed where that would fail for want of a confirmation.
func (c *console) describeLog(ctx context.Context, who caller, which logChoice) (*logv1.Log, error) {
	r, stale, err := confirmedOrStale(ctx, func(ctx context.Context, allowStale bool) (*logv1.GetLogResponse, error) {
		request := &logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: which.Name}, AllowStale: allowStale}
		if which.ID != 0 {
			request.Log = &logv1.GetLogRequest_Id{Id: which.ID}
		}
		return invoke[*logv1.GetLogResponse](ctx, c.Node, who, getLog, request)
	})
	if err != nil {
		return nil, err
	}
	l := r.GetLog()
	l.TailUnconfirmed = l.GetTailUnconfirmed() || stale
	return l, nil
}

func (c *console) getLog(ctx context.Context, who caller, which logChoice) (message, error) {
	l, err := c.describeLog(ctx, who, which)
	return message{l}, err
}

// describeLogs lists the first logs of a prefix. It sets TailUnconfirmed where no confirmation came.
func (c *console) describeLogs(ctx context.Context, prefix string, limit int) ([]api.LogInfo, error) {
	logs, stale, err := confirmedOrStale(ctx, func(ctx context.Context, allowStale bool) ([]api.LogInfo, error) {
		return c.Node.List(ctx, logservice.Listing{Prefix: prefix, Limit: limit, AllowStale: allowStale})
	})
	for i := range logs {
		logs[i].TailUnconfirmed = logs[i].TailUnconfirmed || stale
	}
	return logs, err
}

// confirmPatience is how long a page waits for the confirmation of a tail. The console is needed most in an outage, so
// it then shows what the node knows, and marks it.
const confirmPatience = time.Second

// confirmedOrStale asks for a confirmed answer, and for a stale one if that is unavailable or late.
func confirmedOrStale[A any](ctx context.Context, ask func(ctx context.Context, allowStale bool) (A, error)) (answer A, stale bool, err error) {
	confirming, cancel := context.WithTimeout(ctx, confirmPatience)
	defer cancel()
	answer, err = ask(confirming, false)
	unconfirmed := confirming.Err() != nil || errors.Is(err, api.ErrUnavailable)
	if err == nil || !unconfirmed {
		return answer, false, err
	}
	answer, err = ask(ctx, true)
	return answer, true, err
}
