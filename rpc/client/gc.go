package client

import (
	"context"
	"io"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

var _ logservice.Collector = (*Service)(nil)

func gcOf(c *conn) adminv1.GCServiceClient { return adminv1.NewGCServiceClient(c) }

// GCStatus implements logservice.Collector.
func (s *Service) GCStatus(ctx context.Context) (api.GCStatus, error) {
	m, err := ask(ctx, s.pool, idempotent, &adminv1.GetGCStatusRequest{}, gcOf, adminv1.GCServiceClient.GetGCStatus)
	status := api.GCStatus{
		Paused: m.GetPaused(), Pending: m.GetPending(), DeletedObjects: m.GetDeletedObjects(), DeletedBytes: m.GetDeletedBytes(), Checkpoints: m.GetCheckpoints(),
		RetentionPaused: m.GetRetentionPausedLogs(), TrashItems: m.GetTrashItems(), TrashWindow: time.Duration(m.GetTrashWindowMicros()) * time.Microsecond,
	}
	if us := m.GetCollectedMicros(); us != 0 {
		status.Collected = time.UnixMicro(us).UTC()
	}
	for _, n := range m.GetNodes() {
		status.Nodes = append(status.Nodes, api.GCNode{
			Name: n.GetNodeId(), Unreachable: n.GetUnreachable(), Running: n.GetRunning(), LastError: n.GetLastError(), Requests: ratesFrom(n.GetRequests()),
			BucketFull: n.GetBucketFull(),
		})
	}
	return status, err
}

// SetGCPaused implements logservice.Collector.
func (s *Service) SetGCPaused(ctx context.Context, paused bool) error {
	_, err := ask(ctx, s.pool, overwriting, &adminv1.SetGCPausedRequest{Paused: paused}, gcOf, adminv1.GCServiceClient.SetGCPaused)
	return err
}

// RunGC implements logservice.Collector. It is not repeated once it was sent: a cycle may take
// hours, and the caller would not learn what the first one did.
func (s *Service) RunGC(ctx context.Context, cycle logservice.Cycle) (api.GCReport, error) {
	request := &adminv1.RunGCRequest{KeepTrash: cycle.KeepsTrash(), PurgeThrough: cycle.PurgeThrough}
	m, err := ask(ctx, s.pool, nonIdempotent, request, gcOf, adminv1.GCServiceClient.RunGC)
	if err != nil {
		return api.GCReport{}, err
	}
	return api.GCReport{
		TrimmedLogs: m.GetTrimmedLogs(), Compactions: m.GetCompactions(), ReadBytes: m.GetReadBytes(), WrittenBytes: m.GetWrittenBytes(),
		RetiredChains: m.GetRetiredChains(), DeletedObjects: m.GetDeletedObjects(), DeletedBytes: m.GetDeletedBytes(),
		CleanedLogs: m.GetCleanedLogs(), RemovedEntries: m.GetRemovedEntries(), PurgedItems: m.GetPurgedItems(),
	}, rpc.FromError(m.GetError())
}

// StartGC implements logservice.Collector.
func (s *Service) StartGC(ctx context.Context, cycle logservice.Cycle) error {
	request := &adminv1.StartGCRequest{KeepTrash: cycle.KeepsTrash(), PurgeThrough: cycle.PurgeThrough}
	_, err := ask(ctx, s.pool, idempotent, request, gcOf, adminv1.GCServiceClient.StartGC)
	return err
}

// PlanGC implements logservice.Collector.
func (s *Service) PlanGC(ctx context.Context, cycle logservice.Cycle, each func(api.Garbage) error) (api.GCPlan, error) {
	var p *adminv1.GCPlan
	var stopped error
	request := &adminv1.PlanGCRequest{TotalsOnly: each == nil, KeepTrash: cycle.KeepsTrash(), PurgeThrough: cycle.PurgeThrough}
	err := receiveFrom(ctx, s.pool, request, gcOf, adminv1.GCServiceClient.PlanGC, func(m *adminv1.PlanGCResponse) error {
		if p = m.GetPlan(); each == nil {
			return nil
		}
		for _, o := range m.GetObjects() {
			if stopped = each(api.Garbage{Key: o.GetKey(), Reason: o.GetReason(), Bytes: o.GetBytes(), CopiedBytes: o.GetCopiedBytes()}); stopped != nil {
				return io.EOF
			}
		}
		return nil
	})
	switch {
	case stopped != nil:
		return api.GCPlan{}, stopped
	case err != nil:
		return api.GCPlan{}, err
	case p == nil:
		return api.GCPlan{}, protocolErrorf("a plan without totals")
	}
	return api.GCPlan{Objects: p.GetObjects(), Bytes: p.GetBytes(), CopiedBytes: p.GetCopiedBytes(), Skipped: p.GetSkipped()}, nil
}

// Usage implements logservice.Collector.
func (s *Service) Usage(ctx context.Context, prefix string) (api.Usage, error) {
	if !utf8.ValidString(prefix) {
		prefix = "\uFFFD" // protobuf cannot carry it, and no name starts with either
	}
	var logs []api.LogUsage
	var items []api.TrashUsage
	var t *adminv1.Usage
	err := receiveFrom(ctx, s.pool, &adminv1.GetUsageRequest{Prefix: prefix}, gcOf, adminv1.GCServiceClient.GetUsage, func(m *adminv1.GetUsageResponse) error {
		for _, l := range m.GetLogs() {
			logs = append(logs, api.LogUsage{
				Name: l.GetName(), ID: fragment.LogID(l.GetLogId()), Space: spaceFrom(l.GetSpace()), CreatesPerHour: l.GetCreatesPerHour(),
				Compacted: l.GetCompacted(), UncleanedBytes: l.GetUncleanedBytes(),
			})
		}
		for _, item := range m.GetTrash() {
			items = append(items, api.TrashUsage{ID: item.GetId(), Name: item.GetName(), Bytes: item.GetBytes()})
		}
		t = m.GetTotal()
		return nil
	})
	switch {
	case err != nil:
		return api.Usage{}, err
	case t == nil:
		return api.Usage{}, protocolErrorf("usage without a total")
	}
	return api.Usage{
		Bucket: t.GetBucket(), Space: spaceFrom(t.GetSpace()), ReclaimableObjects: t.GetReclaimableObjects(),
		Requests: ratesFrom(t.GetRequests()), Logs: logs, Skipped: t.GetSkipped(), TrashBytes: t.GetTrashBytes(), Trash: items,
	}, nil
}

func spaceFrom(s *adminv1.Space) api.Space {
	return api.Space{Bytes: s.GetBytes(), LiveBytes: s.GetLiveBytes(), ReclaimableBytes: s.GetReclaimableBytes(), Objects: s.GetObjects()}
}

func ratesFrom(r *adminv1.RequestRates) api.RequestRates {
	return api.RequestRates{Create: r.GetCreate(), Read: r.GetRead(), List: r.GetList(), Delete: r.GetDelete()}
}
