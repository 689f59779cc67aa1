package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// recordService is wpd.log.v1.RecordService.
type recordService struct {
	logv1.UnimplementedRecordServiceServer
	limits  Limits
	topics  topics.Forwarder
	waiting *waitingAppends // shared with entryService
}

var errTooManyRecords = &api.BusyError{What: "too many bytes of AppendRecords and AppendEntries calls at a time", RetryAfter: 100 * time.Millisecond}

func (x *recordService) AppendRecords(stream logv1.RecordService_AppendRecordsServer) error {
	ctx := stream.Context()
	hold := x.waiting.holdOf(ctx)
	defer hold.Release()
	var sent topics.Sent
	if err := x.receive(stream, hold, &sent); err != nil {
		return err
	}
	topic, err := x.topicOf(ctx, sent)
	if err != nil {
		return err
	}
	from, err := x.topics.AppendAtWriter(ctx, sent, func() (topics.Batch, error) { return x.decode(ctx, sent, topic.Config) })
	if err != nil {
		return err
	}
	return stream.SendAndClose(&logv1.AppendRecordsResponse{FromLsn: uint64(from)})
}

// receive fills in sent. Its bytes stay in hold, also after an error.
func (x *recordService) receive(stream logv1.RecordService_AppendRecordsServer, hold *listenerbudget.Hold, sent *topics.Sent) error {
	ctx := stream.Context()
	stalled := func() { callOf(ctx).cancel(malformed("the next part of a batch did not come in time")) }
	patience := x.limits.StallTimeout
	most := min(fragment.KafkaBytesMax, int(x.limits.ReceiveBytes))
	for {
		began := time.Now()
		stall := time.AfterFunc(patience, stalled)
		m, err := stream.Recv()
		stall.Stop()
		patience -= time.Since(began)
		have, size := len(sent.Bytes), len(sent.Bytes)+len(m.GetPart())
		switch {
		case errors.Is(err, io.EOF) && have == 0:
			return malformed("the stream has no batch")
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case size == have:
			return malformed("a part of the batch is empty")
		case have > 0 && (m.GetTopic() != sent.Topic || m.GetLogId() != uint64(sent.Log)):
			return malformed("the parts of the batch name different topics or logs")
		case size > most:
			return &api.LimitError{What: "bytes of a batch", Limit: uint64(most), Value: uint64(size)}
		}
		if err := auth.From(ctx).Charge(ctx, size-have); err != nil { // before the part takes memory that all callers share
			return err
		}
		if have == 0 {
			hold.SetOwner(x.waiting.ownerOf(ctx, fragment.LogID(m.GetLogId())))
		}
		if !hold.TryTake(size - have) {
			return errTooManyRecords
		}
		*sent = topics.Sent{Topic: m.GetTopic(), Log: fragment.LogID(m.GetLogId()), Bytes: append(sent.Bytes, m.GetPart()...)}
		if size/rpc.AppendFrameBytes > have/rpc.AppendFrameBytes { // tiny parts gain no time
			patience = x.limits.StallTimeout
		}
	}
}

// topicOf returns the topic of a batch. The call's rule has checked only the log, so the error
// does not tell whether another topic exists.
func (x *recordService) topicOf(ctx context.Context, sent topics.Sent) (*topics.Topic, error) {
	name, err := kafkaName(sent.Topic)
	if err != nil {
		return nil, err
	}
	t, err := x.topics.Describe(ctx, name)
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		return nil, err
	}
	if err != nil || !slices.ContainsFunc(t.Partitions, func(p topics.Partition) bool { return p.Log == sent.Log }) {
		return nil, fmt.Errorf("log %d in topic %q: %w", sent.Log, sent.Topic, api.ErrNotFound)
	}
	return t, nil
}

// decode checks a copy of the batch against its topic's settings.
func (x *recordService) decode(ctx context.Context, sent topics.Sent, c topics.Config) (topics.Batch, error) {
	o := records.OptionsOf(c)
	limit := records.BatchLimit(c)
	limit.Value = uint64(len(sent.Bytes))
	if limit.Value > limit.Limit {
		return refusedUnlessStored(sent, &limit)
	}
	before, after := c.TimestampLimits()
	o.Timestamps = records.NewWindow(time.Now().UnixMilli(), before, after)
	o.AppendTime = o.AppendTime || records.HasAppendTime(sent.Bytes)
	if o.NeedsCoder(sent.Bytes) {
		var turn memlimit.LargeBatchTurn
		if err := turn.Take(ctx); err != nil {
			return topics.Batch{}, err
		}
		defer turn.Release()
		o.Large = true
	}
	builder := fragment.NewKafkaBuilder(len(sent.Bytes))
	copy(builder.Bytes(), sent.Bytes)
	d, err := records.Decode(builder, o)
	switch {
	case errs.Has[*api.LimitError](err):
		return refusedUnlessStored(sent, err)
	case records.DependsOnSettings(err):
		return refusedUnlessStored(sent, fmt.Errorf("%w: %v", api.ErrInvalid, err))
	case err != nil:
		return topics.Batch{}, fmt.Errorf("%w: %v", api.ErrInvalid, err)
	case d.Producer < 0:
		return topics.Batch{}, fmt.Errorf("%w: the batch has no producer id; want a random one from 0", api.ErrInvalid)
	}
	producer := topics.Producer{ID: d.Producer, Epoch: d.ProducerEpoch, Sequence: d.Sequence}
	return topics.Batch{Log: sent.Log, Records: d.Batch, Producer: producer, ReadyBytes: d.Batch.Len()}, nil
}

// refusedUnlessStored leaves a refusal to the log's writer, which may have stored an earlier attempt.
func refusedUnlessStored(sent topics.Sent, refusal error) (topics.Batch, error) {
	if batch, mayBeRetry := records.Refused(sent.Log, sent.Bytes, refusal); mayBeRetry {
		return batch, nil
	}
	return topics.Batch{}, refusal
}
