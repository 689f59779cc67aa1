package server

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
)

// transferService is wpd.log.v1.TransferService.
type transferService struct {
	logv1.UnimplementedTransferServiceServer
	s         *Server
	entries   *entryService
	transfers logservice.Transfers
}

// needsLogID refuses a field that a later log of the same name would take for its own.
func needsLogID(field string) error {
	return fmt.Errorf("%w: %s needs log_id, because a new log of the same name gives out the same numbers", api.ErrInvalid, field)
}

// callFor finds the log of a request.
func (x *transferService) callFor(ctx context.Context, r logRequest, incarnation uint64, client logservice.TransferClient) (logservice.Transfer, error) {
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(r))
	return logservice.Transfer{Log: log, Name: r.GetLog(), Incarnation: incarnation, Client: client}, err
}

func (x *transferService) WriteSnapshot(stream logv1.TransferService_WriteSnapshotServer) error {
	ctx := stream.Context()
	data := newUploadReader(x.s, stream.Recv)
	r, err := data.first()
	if err != nil {
		return err
	}
	if r.GetNextLsn() == 0 {
		return fmt.Errorf("%w: next_lsn is 0; want the first LSN that the snapshot does not include, which is 1 for a state without entries", api.ErrInvalid)
	}
	if r.GetGeneration() != 0 && r.GetLogId() == 0 {
		return needsLogID("generation")
	}
	call, err := x.callFor(ctx, r, r.GetIncarnation(), data)
	if err != nil {
		return err
	}
	info, err := x.transfers.SaveSnapshot(ctx, call, logservice.SnapshotUpload{
		Next: fragment.LSN(r.GetNextLsn()), Generation: fragment.Generation(r.GetGeneration()),
		Keep: int(r.GetKeep()), Trim: r.GetTrim(), Metadata: string(r.GetMetadata()), Data: data,
	})
	if err != nil {
		return data.explain(err)
	}
	return stream.SendAndClose(&logv1.WriteSnapshotResponse{Snapshot: rpc.SnapshotTo(info)})
}

func (x *transferService) ReadSnapshot(r *logv1.ReadSnapshotRequest, stream logv1.TransferService_ReadSnapshotServer) error {
	return x.s.download(stream, func(ctx context.Context, out *downloadSender) error {
		call, err := x.callFor(ctx, r, 0, out)
		if err != nil {
			return err
		}
		info, data, err := x.transfers.OpenSnapshot(ctx, call, fragment.LogID(r.GetSnapshotId()))
		if err != nil {
			return err
		}
		first := &logv1.ReadSnapshotResponse{LogId: uint64(call.Log), NextLsn: 1, Incarnation: x.s.logs.Incarnation()}
		if data == nil {
			return out.send(first)
		}
		defer data.Close()
		first.Snapshot = rpc.SnapshotTo(info)
		first.NextLsn = uint64(info.Next)
		return out.sendAll(first, data, func(piece []byte) any { return &logv1.ReadSnapshotResponse{Data: piece} })
	})
}

func (x *transferService) ReadValue(r *logv1.ReadValueRequest, stream logv1.TransferService_ReadValueServer) error {
	if r.GetLsn() == 0 {
		return fmt.Errorf("%w: lsn is 0; LSNs start at 1", api.ErrInvalid)
	}
	return x.s.download(stream, func(ctx context.Context, out *downloadSender) error {
		call, err := x.callFor(ctx, r, r.GetIncarnation(), out)
		if err != nil {
			return err
		}
		value, data, err := x.transfers.OpenValue(ctx, call, fragment.LSN(r.GetLsn()))
		if err != nil {
			return err
		}
		defer data.Close()
		entry := entriesTo([]api.Match{{Entry: fragment.Entry{Headers: value.Headers}}})[0]
		first := &logv1.ReadValueResponse{ValueBytes: uint64(value.Bytes), Headers: entry.GetHeaders(), FirstLsn: uint64(value.First)}
		return out.sendAll(first, data, func(piece []byte) any { return &logv1.ReadValueResponse{Data: piece} })
	})
}

func (x *transferService) AppendValue(stream logv1.TransferService_AppendValueServer) (err error) {
	ctx := stream.Context()
	data := newUploadReader(x.s, stream.Recv)
	r, err := data.first()
	if err != nil {
		return err
	}
	span := x.s.traceCall(ctx, "TransferService")
	appender := &valueAppender{entries: x.entries, producer: r.GetProducer()}
	defer func() { span.Answer(appender.ack, err) }()
	entries, err := entriesFrom([]*logv1.Entry{{Headers: r.GetHeaders()}})
	if err != nil {
		return err
	}
	if r.GetProducer() != nil && r.GetLogId() == 0 {
		return needsLogID("producer")
	}
	call, err := x.callFor(ctx, r, 0, data)
	if err != nil {
		return err
	}
	appender.log = call.Log
	value, err := x.transfers.AppendValue(span.Into(ctx), call, logservice.ValueUpload{
		Headers: entries[0].Headers, Generation: fragment.Generation(r.GetProducer().GetGeneration()), IfTail: fragment.LSN(r.GetIfTail()),
		Data: data, Check: appender.check, Append: appender.append,
	})
	span.Describe(call.Log, 1, int(value.Bytes))
	if err != nil {
		return data.explain(appender.explain(err))
	}
	return stream.SendAndClose(&logv1.AppendValueResponse{Lsn: uint64(value.LSN), FirstLsn: uint64(value.First)})
}

// valueAppender appends the entry that makes a value exist, as AppendEntries would.
type valueAppender struct {
	entries  *entryService
	log      fragment.LogID
	producer *logv1.ProducerSequence // may be nil

	large bool
	ack   api.Ack
}

func (a *valueAppender) append(ctx context.Context, e fragment.Entry, ifTail fragment.LSN) (_ fragment.LSN, err error) {
	a.ack, err = a.entries.append(ctx, logcall.Request{Log: a.log, Entries: []fragment.Entry{e}, IfTail: ifTail}, a.producer)
	if err != nil {
		return 0, err
	}
	return a.ack.From, nil
}

// check asks whether the value is its producer's next entry. It appends under a condition that no log meets,
// which the log's writer looks at last.
func (a *valueAppender) check(ctx context.Context) error {
	a.large = true
	if a.producer == nil {
		return nil
	}
	const unreachable = math.MaxInt64
	_, err := a.append(ctx, fragment.Entry{Data: []byte("wpd: is this sequence free?")}, unreachable)
	if _, isNext := errors.AsType[*api.TailError](err); isNext || errors.Is(err, api.ErrUncertain) {
		return nil // the final entry is checked again
	}
	if err == nil {
		return api.ErrStored
	}
	return err
}

// explain recognises the repeat of a large value. Its final entry differs from the stored one, because that names its own chunks.
func (a *valueAppender) explain(err error) error {
	if sequence, ok := errors.AsType[*api.SequenceError](err); ok && a.large && sequence.Conflict {
		return fmt.Errorf("%w: the producer has an entry with sequence %d, and has reached %d", api.ErrStored, sequence.Have, sequence.Last)
	}
	return err
}
