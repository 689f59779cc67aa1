package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// refusal is an error whose code the front end has chosen.
type refusal struct {
	code *kerr.Error
	text string
}

func (e *refusal) Error() string { return e.text }

func refuse(code *kerr.Error, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// topic returns a topic on which the caller has one of the permissions. The permission comes
// first, so that the error does not tell whether the topic exists.
func (r *request) topic(ctx context.Context, need auth.Permission, name string) (*topics.Topic, error) {
	if err := allow(r.call, need, name); err != nil {
		return nil, err
	}
	if err := r.missing[name]; err != nil {
		return nil, err
	}
	return r.conn.server.cfg.Topics.Find(ctx, name)
}

func allow(call *auth.Call, need auth.Permission, topic string) error {
	log, err := topics.LogName(topic)
	if err != nil {
		return err
	}
	return call.Allow(need, log)
}

func partitionOf(t *topics.Topic, n int32) (topics.Partition, error) {
	if n < 0 || int(n) >= len(t.Partitions) {
		return topics.Partition{}, fmt.Errorf("%w: partition %d of topic %q, which has %d", api.ErrNotFound, n, t.Name, len(t.Partitions))
	}
	return t.Partitions[n], nil
}

// code returns the code of an error about a topic or a partition; 0 for nil. It counts the error,
// and logs it if a retry will not help.
func (r *request) code(err error) int16 {
	if err == nil {
		return 0
	}
	code := codeOf(kmsg.Key(r.endpoint.key), err)
	if gone := context.Cause(r.conn.ctx); gone != nil && errors.Is(err, gone) {
		return code.Code // the client has left, and gets no response
	}
	r.conn.server.metrics.errors.WithLabelValues(r.endpoint.name, code.Message).Inc()
	routine := code.Retriable && code != kerr.CorruptMessage || code == kerr.TopicAlreadyExists ||
		code == kerr.MemberIDRequired || code == kerr.RebalanceInProgress
	if !routine {
		r.warn("refused a Kafka request", "api", r.endpoint.name, "code", code.Message, "peer", r.peer(), "client", fmt.Sprintf("%.100s", r.clientID), "err", err)
	}
	return code.Code
}

// explain is code for a response that has room for the reason.
func (r *request) explain(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	return r.code(err), new(fmt.Sprintf("%.1000s", err))
}

func codeOf(key kmsg.Key, err error) *kerr.Error {
	if e, ok := errors.AsType[*refusal](err); ok {
		return e.code
	}
	fenced, _ := errors.AsType[*api.FencedError](err)
	produce := key == kmsg.Produce
	switch {
	case errors.Is(err, api.ErrUncertain): // first: clients take most other codes for "not stored"
		return kerr.RequestTimedOut
	case errors.Is(err, api.ErrNotAllowed):
		return kerr.TopicAuthorizationFailed
	case errs.Has[*api.DataLossError](err), errors.Is(err, records.ErrChecksum):
		return kerr.CorruptMessage
	case errs.Has[*api.TrimmedError](err), errs.Has[*api.BeyondTailError](err): // only these: consumers reset their position
		return kerr.OffsetOutOfRange
	case errors.Is(err, topics.ErrName):
		return kerr.InvalidTopicException
	case errors.Is(err, topics.ErrSetting):
		return kerr.InvalidConfig
	case errors.Is(err, topics.ErrPartitions):
		return kerr.InvalidPartitions
	case errors.Is(err, api.ErrNotFound):
		return kerr.UnknownTopicOrPartition
	case errors.Is(err, api.ErrExists):
		return kerr.TopicAlreadyExists
	case errs.Has[*api.SequenceError](err):
		return kerr.OutOfOrderSequenceNumber
	case errors.Is(err, api.ErrStored):
		return kerr.DuplicateSequenceNumber
	case fenced != nil && fenced.What == "producer epoch":
		return kerr.InvalidProducerEpoch
	case errors.Is(err, records.ErrCodec):
		return kerr.UnsupportedCompressionType
	case produce && errs.Has[*api.LimitError](err):
		return kerr.MessageTooLarge
	case fenced != nil, errors.Is(err, api.ErrLogClosed), errors.Is(err, api.ErrForbidden), errors.Is(err, api.ErrKey), errors.Is(err, api.ErrArchived),
		errs.Has[*api.HeldError](err), errs.Has[*api.LimitError](err):
		return kerr.PolicyViolation
	case errors.Is(err, records.ErrInvalid), produce && errors.Is(err, api.ErrInvalid):
		return kerr.InvalidRecord
	case errors.Is(err, api.ErrInvalid):
		return kerr.InvalidRequest
	case produce && (errors.Is(err, topics.ErrUnknownProducer) || errs.Has[*api.BusyError](err)):
		return kerr.NotEnoughReplicas // the producer sends it again, without asking for the leader
	case errors.Is(err, api.ErrMoved), errors.Is(err, api.ErrUnavailable), errors.Is(err, api.ErrClosed),
		errs.Has[*api.StaleError](err), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return tryAgain(key)
	case errors.Is(err, fragment.ErrCorrupt):
		return kerr.CorruptMessage
	}
	return kerr.UnknownServerError
}

// tryAgain returns the code after which every client repeats a request. Java's consumer, for
// example, fails on LEADER_NOT_AVAILABLE in a Fetch response.
func tryAgain(key kmsg.Key) *kerr.Error {
	switch key {
	case kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets, kmsg.DeleteRecords, kmsg.OffsetForLeaderEpoch, kmsg.DescribeProducers:
		return kerr.NotLeaderForPartition
	case kmsg.Metadata, kmsg.DescribeTopicPartitions:
		return kerr.LeaderNotAvailable
	}
	return kerr.RequestTimedOut
}
