package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// importService is wpd.log.v1.ImportService. The rules of its calls check the permission create.
type importService struct {
	logv1.UnimplementedImportServiceServer
	s       *Server
	imports importing.Service
}

func (s *importService) CreateImport(ctx context.Context, r *logv1.CreateImportRequest) (*logv1.CreateImportResponse, error) {
	if err := auth.From(ctx).Allow(auth.Append, r.GetName()); err != nil {
		return nil, err
	}
	spec := importing.Spec{
		Name: r.GetName(), Source: r.GetSource(), Config: rpc.ConfigFrom(r.GetConfig()),
		Topic: r.GetTopic(), Settings: r.GetSettings(), Attributes: r.GetAttributes(), Hold: r.GetHold(),
	}
	for _, lsn := range r.GetFirstLsns() {
		spec.First = append(spec.First, fragment.LSN(lsn))
	}
	for _, p := range r.GetCleaned() {
		spec.Cleaned = append(spec.Cleaned, fragment.CleanedPart{
			To: fragment.LSN(p.GetToLsn()), Dropped: fragment.LSN(p.GetDroppedTombstoneLsn()), Entries: p.GetEntries(),
			Appended: fragment.Micros(p.GetAppendedMicros()), Time: fragment.Micros(p.GetTimeMicros()),
		})
	}
	for _, text := range r.GetSourceKeyIds() {
		id, err := keys.ParseID(text)
		if err != nil {
			return nil, fmt.Errorf("%w: source_key_ids has %.40q: %v", api.ErrInvalid, text, err)
		}
		spec.SourceKeys = append(spec.SourceKeys, fragment.KeyID(id))
	}
	created, err := s.imports.Create(ctx, spec)
	answer := &logv1.CreateImportResponse{Existed: created.Existed, Promoted: created.Promoted}
	for p, id := range created.Logs {
		answer.LogIds = append(answer.LogIds, uint64(id))
		answer.FirstLsns = append(answer.FirstLsns, uint64(created.First[p]))
	}
	return answer, err
}

func (s *importService) OpenImport(ctx context.Context, r *logv1.OpenImportRequest) (*logv1.OpenImportResponse, error) {
	log := fragment.LogID(r.GetLogId())
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return nil, err
	}
	o, err := s.imports.Open(ctx, log)
	if err != nil {
		return nil, err
	}
	return &logv1.OpenImportResponse{Importer: o.Importer, TailLsn: uint64(o.Tail), TimeMicros: int64(o.Time), WriterAddr: s.s.writer(log)}, nil
}

func (s *importService) ImportWriters(ctx context.Context, r *logv1.ImportWritersRequest) (*logv1.ImportWritersResponse, error) {
	log := fragment.LogID(r.GetLogId())
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return nil, err
	}
	writers := importing.Writers{State: r.GetState(), Term: r.GetTerm(), Exclusive: r.GetExclusive()}
	return &logv1.ImportWritersResponse{}, s.imports.ImportWriters(ctx, log, writers)
}

func (s *importService) PromoteImport(ctx context.Context, r *logv1.PromoteImportRequest) (*logv1.PromoteImportResponse, error) {
	log := fragment.LogID(r.GetLogId())
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return nil, err
	}
	return &logv1.PromoteImportResponse{}, s.imports.Promote(ctx, log)
}

// mirrorService is wpd.log.v1.MirrorService. The rule of its call checks the permission create.
type mirrorService struct {
	logv1.UnimplementedMirrorServiceServer
	imports importing.Service
}

func (s *mirrorService) SetMirrorState(ctx context.Context, r *logv1.SetMirrorStateRequest) (*logv1.SetMirrorStateResponse, error) {
	log := fragment.LogID(r.GetLogId())
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return nil, err
	}
	given := r.GetState()
	state := importing.MirrorState{Overrides: given.GetOverrides(), StopCause: given.GetStopCause(), StopReason: given.GetStopReason(), Warnings: given.GetWarnings()}
	return &logv1.SetMirrorStateResponse{}, s.imports.SetMirrorState(ctx, log, r.GetConfigVersion(), state)
}

// batchBytesMax returns the limit of the batch that begins. An importer's batch may be one of Kafka records.
func (s *Server) batchBytesMax(b *incoming) int {
	most := b.limits.BatchBytesMax()
	if b.bytes <= most || !s.logs.MayBeImporting(b.id.log) {
		return most
	}
	return int(min(fragment.ImportBytesMax, receivePartsBytes(s.cfg.Limits)))
}

// open verifies a batch that has arrived.
func (r *receiver) open(b *incoming) (fragment.Batch, error) {
	header, _, err := fragment.SplitBatch(b.data)
	if err != nil || header.Importer() == 0 {
		return b.openOfProducer()
	}
	var turn memlimit.LargeBatchTurn
	defer turn.Release()
	if err := turn.TakeFor(r.a.ctx, header); err != nil {
		return fragment.Batch{}, fmt.Errorf("%w: wait for memory to verify a large batch: %v", api.ErrUnavailable, err)
	}
	return b.intake.OpenImport(b.data, b.id.log)
}

func receivePartsBytes(l Limits) int64 { return l.ReceiveBytes - l.ReceiveBytes/4 }
