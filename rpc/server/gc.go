package server

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// listedMax is how many objects or logs one message of gcService has.
const listedMax = 1000

// gcService is wpd.admin.v1.GCService.
type gcService struct {
	adminv1.UnimplementedGCServiceServer
	admin *adminService
	gc    logservice.Collector
}

func (g *gcService) GetGCStatus(ctx context.Context, _ *adminv1.GetGCStatusRequest) (*adminv1.GetGCStatusResponse, error) {
	s, err := g.gc.GCStatus(ctx)
	if err != nil {
		return nil, err
	}
	m := &adminv1.GetGCStatusResponse{
		Paused: s.Paused, Pending: s.Pending, DeletedObjects: s.DeletedObjects, DeletedBytes: s.DeletedBytes, Checkpoints: s.Checkpoints,
		RetentionPausedLogs: s.RetentionPaused, TrashItems: s.TrashItems, TrashWindowMicros: s.TrashWindow.Microseconds(),
	}
	if !s.Collected.IsZero() {
		m.CollectedMicros = s.Collected.UnixMicro()
	}
	for _, n := range s.Nodes {
		if n.LastError != "" && !auth.From(ctx).IsAdmin() {
			n.LastError = "the cycle failed; an admin can see why" // the text may name any log
		}
		m.Nodes = append(m.Nodes, &adminv1.GCNode{
			NodeId: n.Name, Unreachable: validText(n.Unreachable), Running: n.Running, LastError: validText(n.LastError), Requests: ratesTo(n.Requests),
			BucketFull: n.BucketFull,
		})
	}
	return m, nil
}

func (g *gcService) SetGCPaused(ctx context.Context, r *adminv1.SetGCPausedRequest) (*adminv1.SetGCPausedResponse, error) {
	return &adminv1.SetGCPausedResponse{}, g.gc.SetGCPaused(ctx, r.GetPaused())
}

func (g *gcService) RunGC(ctx context.Context, q *adminv1.RunGCRequest) (*adminv1.RunGCResponse, error) {
	ctx, cancel := g.admin.untilDrain(ctx)
	defer cancel()
	r, err := g.gc.RunGC(ctx, logservice.Cycle{PurgeThrough: q.GetPurgeThrough()})
	if err = endOf(ctx, err); err != nil && r == (api.GCReport{}) {
		return nil, err
	}
	return &adminv1.RunGCResponse{
		TrimmedLogs: r.TrimmedLogs, Compactions: r.Compactions, ReadBytes: r.ReadBytes, WrittenBytes: r.WrittenBytes, RetiredChains: r.RetiredChains,
		DeletedObjects: r.DeletedObjects, DeletedBytes: r.DeletedBytes, CleanedLogs: r.CleanedLogs, RemovedEntries: r.RemovedEntries, Error: rpc.ToError(err),
		PurgedItems: r.PurgedItems,
	}, nil
}

func (g *gcService) StartGC(ctx context.Context, r *adminv1.StartGCRequest) (*adminv1.StartGCResponse, error) {
	cycle := logservice.Cycle{PurgeThrough: r.GetPurgeThrough()}
	return &adminv1.StartGCResponse{}, g.gc.StartGC(ctx, cycle)
}

func (g *gcService) PlanGC(r *adminv1.PlanGCRequest, stream grpc.ServerStreamingServer[adminv1.PlanGCResponse]) error {
	ctx, cancel := g.admin.untilDrain(stream.Context())
	defer cancel()
	m := &adminv1.PlanGCResponse{}
	each := func(o api.Garbage) error {
		m.Objects = append(m.Objects, &adminv1.Garbage{Key: o.Key, Reason: o.Reason, Bytes: o.Bytes, CopiedBytes: o.CopiedBytes})
		if len(m.Objects) < listedMax {
			return nil
		}
		full := m
		m = &adminv1.PlanGCResponse{}
		return g.admin.sendSoon(ctx, stream, full)
	}
	if r.GetTotalsOnly() {
		each = nil
	}
	p, err := g.gc.PlanGC(ctx, logservice.Cycle{PurgeThrough: r.GetPurgeThrough()}, each)
	if err != nil {
		return endOf(ctx, err)
	}
	m.Plan = &adminv1.GCPlan{Objects: p.Objects, Bytes: p.Bytes, CopiedBytes: p.CopiedBytes, Skipped: validTexts(p.Skipped)}
	return endOf(ctx, g.admin.sendSoon(ctx, stream, m))
}

func (g *gcService) GetUsage(r *adminv1.GetUsageRequest, stream grpc.ServerStreamingServer[adminv1.GetUsageResponse]) error {
	ctx, cancel := g.admin.untilDrain(stream.Context())
	defer cancel()
	u, err := g.gc.Usage(ctx, r.GetPrefix())
	if err != nil {
		return endOf(ctx, err)
	}
	for logs := range slices.Chunk(u.Logs, listedMax) {
		m := &adminv1.GetUsageResponse{}
		for _, l := range logs {
			m.Logs = append(m.Logs, &adminv1.LogUsage{
				Name: l.Name, LogId: uint64(l.ID), Space: spaceTo(l.Space), CreatesPerHour: l.CreatesPerHour, Compacted: l.Compacted, UncleanedBytes: l.UncleanedBytes,
			})
		}
		if err := g.admin.sendSoon(ctx, stream, m); err != nil {
			return endOf(ctx, err)
		}
	}
	for items := range slices.Chunk(u.Trash, listedMax) {
		m := &adminv1.GetUsageResponse{}
		for _, item := range items {
			m.Trash = append(m.Trash, &adminv1.TrashUsage{Id: item.ID, Name: item.Name, Bytes: item.Bytes})
		}
		if err := g.admin.sendSoon(ctx, stream, m); err != nil {
			return endOf(ctx, err)
		}
	}
	return endOf(ctx, g.admin.sendSoon(ctx, stream, &adminv1.GetUsageResponse{Total: &adminv1.Usage{
		Bucket: validText(u.Bucket), Space: spaceTo(u.Space), ReclaimableObjects: u.ReclaimableObjects, Requests: ratesTo(u.Requests), Skipped: validTexts(u.Skipped),
		TrashBytes: u.TrashBytes,
	}}))
}

func spaceTo(s api.Space) *adminv1.Space {
	return &adminv1.Space{Bytes: s.Bytes, LiveBytes: s.LiveBytes, ReclaimableBytes: s.ReclaimableBytes, Objects: s.Objects}
}

func ratesTo(r api.RequestRates) *adminv1.RequestRates {
	return &adminv1.RequestRates{Create: r.Create, Read: r.Read, List: r.List, Delete: r.Delete}
}

// validText makes a message valid UTF-8, as protobuf demands. It may quote a store's answer.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func validTexts(all []string) (valid []string) {
	for _, s := range all {
		valid = append(valid, validText(s))
	}
	return valid
}
