package client

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Retention = (*Service)(nil)

func retentionOf(c *conn) logv1.RetentionServiceClient {
	return logv1.NewRetentionServiceClient(c.ClientConn)
}

// requireRetention refuses a node whose version has no retention. Such a node knows only
// feature level 1, so its cluster is at that level.
func (s *Service) requireRetention(ctx context.Context) error {
	a, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil || a.GetKnowsRetention() {
		return err
	}
	return fmt.Errorf("node %s runs version %s, which has no retention: %w", a.GetNodeId(), a.GetVersion(), &api.LevelError{Need: 2, Have: 1})
}

// withConfig makes a call that sends a configuration. An older node would ignore retention
// limits in it, so the node is asked first. The answer is checked too, because the client
// may have changed nodes in between.
func (s *Service) withConfig(ctx context.Context, c api.LogConfig, call func() (*logv1.Log, error)) (api.LogInfo, error) {
	if c.Compaction != (api.Compaction{}) || c.ProducerExpiry != 0 { // a node that knows one knows all older fields
		return s.logOf(withProducerExpiry(ctx, s.pool, rpc.ConfigTo(c), call))
	}
	if c.Encrypt {
		return s.withEncryption(ctx, call)
	}
	if c.ContentType != "" {
		return s.withContentType(ctx, c, call)
	}
	if c.Durability != api.DurabilityBucket {
		return s.withDurability(ctx, call)
	}
	if c.RetentionAge == 0 && c.RetentionBytes == 0 {
		return s.logOf(call())
	}
	if err := s.requireRetention(ctx); err != nil {
		return api.LogInfo{}, err
	}
	m, err := call()
	if config := m.GetConfig(); err == nil && (config == nil || config.RetentionBytes == nil) {
		err = fmt.Errorf("%w: a node of an older version stored the configuration of log %q without its retention limits", api.ErrUncertain, m.GetName())
	}
	return s.logOf(m, err)
}

// withContentType is withConfig for a content type. A node that knows it also knows durability.
func (s *Service) withContentType(ctx context.Context, c api.LogConfig, call func() (*logv1.Log, error)) (api.LogInfo, error) {
	a, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil {
		return api.LogInfo{}, err
	}
	if !a.GetKnowsContentType() {
		return api.LogInfo{}, fmt.Errorf("%w: node %s runs version %s, which cannot set the content type %s: upgrade it", api.ErrForbidden, a.GetNodeId(), a.GetVersion(), c.ContentType)
	}
	m, err := call()
	if err == nil && m.GetConfig().GetContentType() == "" {
		err = fmt.Errorf("%w: a node of an older version stored the configuration of log %q without its content type", api.ErrUncertain, m.GetName())
	}
	return s.logOf(m, err)
}

// withDurability is withConfig for a durability other than the default. A node that knows
// durability also knows retention.
func (s *Service) withDurability(ctx context.Context, call func() (*logv1.Log, error)) (api.LogInfo, error) {
	a, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil {
		return api.LogInfo{}, err
	}
	if !a.GetKnowsDurability() {
		return api.LogInfo{}, fmt.Errorf("node %s runs version %s, which has no journals: %w", a.GetNodeId(), a.GetVersion(), &api.LevelError{Need: 3, Have: 1})
	}
	m, err := call()
	if config := m.GetConfig(); err == nil && (config == nil || config.Durability == nil) {
		err = fmt.Errorf("%w: a node of an older version stored the configuration of log %q without its durability", api.ErrUncertain, m.GetName())
	}
	return s.logOf(m, err)
}

// SetHold implements api.Retention.
func (s *Service) SetHold(ctx context.Context, log fragment.LogID, h api.Hold) (api.Hold, error) {
	if err := s.requireRetention(ctx); err != nil {
		return api.Hold{}, err
	}
	a, err := ask(ctx, s.pool, overwriting, &logv1.SetHoldRequest{LogId: uint64(log), Hold: rpc.HoldTo(h)}, retentionOf, logv1.RetentionServiceClient.SetHold)
	return rpc.HoldFrom(a.GetHold()), err
}

// ReleaseHold implements api.Retention.
func (s *Service) ReleaseHold(ctx context.Context, log fragment.LogID, name string) error {
	if err := s.requireRetention(ctx); err != nil {
		return err
	}
	_, err := ask(ctx, s.pool, nonIdempotent, &logv1.ReleaseHoldRequest{LogId: uint64(log), Name: name}, retentionOf, logv1.RetentionServiceClient.ReleaseHold)
	return err
}

// TrimBefore implements api.Retention.
func (s *Service) TrimBefore(ctx context.Context, log fragment.LogID, t fragment.Micros) (fragment.LSN, error) {
	return calls{s}.TrimLogByTime(ctx, logservice.TrimByTimeFrom(ctx, log, t))
}

// TrimLogByTime implements logservice.Trash.
func (s calls) TrimLogByTime(ctx context.Context, r logservice.TrimByTime) (fragment.LSN, error) {
	if err := s.requireRetention(ctx); err != nil {
		return 0, err
	}
	q := &logv1.TrimLogByTimeRequest{LogId: uint64(r.Log), BeforeMicros: int64(r.Before), KeepInTrash: r.Keep}
	a, err := ask(ctx, s.pool, idempotent, q, retentionOf, logv1.RetentionServiceClient.TrimLogByTime)
	return fragment.LSN(a.GetFirstLsn()), err
}

// SetValueSpan is for package wpd. It implements logservice.Appends.
func (s *Service) SetValueSpan(ctx context.Context, x largevalue.Span) error {
	q := &logv1.SetValueSpanRequest{LogId: uint64(x.Log), Value: x.Value, FirstLsn: uint64(x.First), LastLsn: uint64(x.Last), Open: x.Open}
	_, err := ask(ctx, s.pool, idempotent, q, retentionOf, logv1.RetentionServiceClient.SetValueSpan)
	return err
}
