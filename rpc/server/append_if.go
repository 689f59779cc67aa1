package server

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (x *entryService) AppendIf(ctx context.Context, m *logv1.AppendIfRequest) (_ *logv1.AppendIfResponse, err error) {
	var ack api.Ack
	span := x.s.traceCall(ctx, "EntryService")
	defer func() { span.Answer(ack, err) }()
	r := logservice.Conditional{Name: m.GetLog(), IfTail: fragment.LSN(m.GetIfTail()), ID: m.GetId(), IfLog: fragment.LogID(m.GetIfLogId())}
	r.Incarnation = m.GetIncarnation()
	if r.Entries, err = entriesFrom(m.GetEntries()); err != nil {
		return nil, err
	}
	if m.GetCreate() != nil {
		r.Create = new(rpc.ConfigFrom(m.GetCreate()))
	}
	if err := r.Check(); err != nil { // before the quota makes it wait
		return nil, err
	}
	size := proto.Size(m)
	if err := auth.From(ctx).Charge(ctx, size); err != nil {
		return nil, err
	}
	hold := x.waiting.holdOf(ctx)
	hold.SetOwner(x.waiting.ownerOfName(ctx, r.Name))
	if !hold.TryTake(size) {
		return nil, errTooManyEntries
	}
	defer hold.Release()
	log, ack, err := x.s.logs.AppendIf(span.Into(ctx), r)
	return &logv1.AppendIfResponse{
		FromLsn: uint64(ack.From), ToLsn: uint64(ack.To), TimeMicros: int64(ack.Time), Durability: logv1.Durability(ack.Durability),
		Incarnation: x.s.logs.Incarnation(), LogId: uint64(log),
	}, err
}
