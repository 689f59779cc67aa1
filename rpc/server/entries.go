package server

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// entryService is wpd.log.v1.EntryService.
type entryService struct {
	logv1.UnimplementedEntryServiceServer
	s       *Server
	waiting *waitingAppends
	streams *streamSet
}

var errTooManyEntries = &api.BusyError{What: "too many bytes of AppendEntries calls at a time", RetryAfter: 100 * time.Millisecond}

func (x *entryService) AppendEntries(ctx context.Context, r *logv1.AppendEntriesRequest) (_ *logv1.AppendEntriesResponse, err error) {
	var ack api.Ack
	span := x.s.traceCall(ctx, "EntryService")
	defer func() { span.Answer(ack, err) }()
	entries, err := entriesFrom(r.GetEntries())
	if err != nil {
		return nil, err
	}
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	if err != nil {
		return nil, err
	}
	size := proto.Size(r)
	span.Describe(log, len(entries), size)
	if err := auth.From(ctx).Charge(ctx, size); err != nil {
		return nil, err
	}
	hold := x.waiting.holdOf(ctx)
	hold.SetOwner(x.waiting.ownerOf(ctx, log))
	if !hold.TryTake(size) {
		return nil, errTooManyEntries
	}
	defer hold.Release()
	ack, err = x.append(span.Into(ctx), logcall.Request{Log: log, Entries: entries, IfTail: fragment.LSN(r.GetIfTail())}, r.GetProducer())
	return &logv1.AppendEntriesResponse{
		FromLsn: uint64(ack.From), ToLsn: uint64(ack.To), TimeMicros: int64(ack.Time), Durability: logv1.Durability(ack.Durability),
	}, err
}

func (x *entryService) append(ctx context.Context, r logcall.Request, p *logv1.ProducerSequence) (api.Ack, error) {
	logs := x.s.logs
	if p == nil {
		return logcall.Once(ctx, logs, r)
	}
	if p.GetProducerId() == 0 || p.GetEpoch() == 0 || p.GetSequence() == 0 || p.GetSequence() > math.MaxInt64 {
		return api.Ack{}, fmt.Errorf("%w: a producer needs producer_id and epoch from OpenProducer, and a sequence from 1 to 2^63-1", api.ErrInvalid)
	}
	limits, err := logs.Limits(r.Log)
	if err != nil {
		return api.Ack{}, err
	}
	return logcall.Send(ctx, logs, r, fragment.BatchMeta{
		Producer: fragment.ProducerID(p.GetProducerId()), ProducerEpoch: fragment.ProducerEpoch(p.GetEpoch()),
		Generation: fragment.Generation(p.GetGeneration()), FirstSeq: p.GetSequence(),
		LowestSeq: 1, // the log remembers the LSNs of as many batches as it can
	}, limits)
}

func entriesFrom(all []*logv1.Entry) ([]fragment.Entry, error) {
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("%w: the request has no entries", api.ErrInvalid)
	case len(all) > fragment.BatchEntriesMax:
		return nil, &api.LimitError{What: "entries of one append", Limit: fragment.BatchEntriesMax, Value: uint64(len(all))}
	}
	entries := make([]fragment.Entry, len(all))
	for i, m := range all {
		if m.GetValueBytes() != 0 {
			return nil, fmt.Errorf("%w: entry %d stands for a large value, and lacks its data; copy it with ReadValue and AppendValue", api.ErrInvalid, i+1)
		}
		entries[i].Data = m.GetData()
		for _, h := range m.GetHeaders() {
			if h.GetKey() != "" && len(h.GetBinaryKey()) > 0 {
				return nil, fmt.Errorf("%w: a header of entry %d has both key and binary_key", api.ErrInvalid, i+1)
			}
			entries[i].Headers = append(entries[i].Headers, fragment.Header{Key: h.GetKey() + string(h.GetBinaryKey()), Value: h.GetValue()})
		}
	}
	return entries, nil
}
