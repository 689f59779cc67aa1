package metadata

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// logLimit returns the limit that applies to a command; zero if there is none.
func (s *Client) logLimit(c *fsmpb.Command) logbudget.NodeLimit {
	if logbudget.MayGrow(c) {
		return s.LogLimit()
	}
	return logbudget.NodeLimit{}
}

// admit reserves memory for the logs that a command makes, until leave is called.
func (s *Client) admit(ctx context.Context, c *fsmpb.Command) (leave func(), err error) {
	limit := s.logLimit(c)
	if limit.Bytes == 0 {
		return func() {}, nil
	}
	leave, err = s.creations.Enter(ctx, limit, s.View, c)
	if errs.Has[*fsm.QuotaError](err) { // another node may have made room, or created this log
		s.CatchUp(ctx)
		leave, err = s.creations.Enter(ctx, limit, s.View, c)
	}
	if errs.Has[*fsm.QuotaError](err) { // Kafka's Metadata has no place for the reason
		s.warnOfRefusal(err)
	}
	return leave, err
}

// warnOfRefusal logs at most one refusal a minute.
func (s *Client) warnOfRefusal(err error) {
	minute := time.Now().Unix() / 60
	if s.warnedMinute.Swap(minute) != minute {
		s.Logger.Warn("new logs are refused", "why", err)
	}
}

// CheckRoom returns the *fsm.QuotaError with which Propose would refuse the logs that a command makes. It is for a
// caller that stores something else first, such as a key, or that only checks.
func (s *Client) CheckRoom(ctx context.Context, c *fsmpb.Command) error {
	leave, err := s.admit(ctx, c)
	if err == nil {
		leave()
	}
	return err
}
