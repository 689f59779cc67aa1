package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// AppendIf implements logservice.Appends.
func (s *Service) AppendIf(ctx context.Context, r logservice.Conditional) (fragment.LogID, api.Ack, error) {
	if err := r.Check(); err != nil {
		return 0, api.Ack{}, err
	}
	q := appendIfTo(r)
	if size := proto.Size(q); size > rpc.MessageBytesMax { // gRPC's own refusal would look like an unknown outcome
		return 0, api.Ack{}, &api.LimitError{What: "request bytes", Limit: rpc.MessageBytesMax, Value: uint64(size)}
	}
	var a *logv1.AppendIfResponse
	doubt, err := s.pool.callDeduplicated(ctx, r.Create, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = logv1.NewEntryServiceClient(c.ClientConn).AppendIf(ctx, q, opts...)
		return err
	})
	if doubt {
		err = logservice.AfterDoubt(err)
	}
	if err != nil {
		return 0, api.Ack{}, err
	}
	return fragment.LogID(a.GetLogId()), api.Ack{
		From: fragment.LSN(a.GetFromLsn()), To: fragment.LSN(a.GetToLsn()),
		Time: fragment.Micros(a.GetTimeMicros()), Durability: api.Durability(a.GetDurability()),
	}, nil
}

// callDeduplicated makes a call that takes effect once, however often it is sent. Like a broken read, it goes on at any
// node for up to two minutes. create is for a log that the call may create, or nil. doubt says that an attempt has
// ended without a known outcome.
func (p *pool) callDeduplicated(ctx context.Context, create *api.LogConfig, f request) (doubt bool, err error) {
	err = p.resume(ctx, &pauses{}, time.Now().Add(resumeWait), func(ctx context.Context, n *node) error {
		if err := n.checkKnowsTTL(create); err != nil {
			return err
		}
		err := n.call(ctx, deduplicated, f)
		if errors.Is(err, api.ErrUncertain) {
			doubt = true
			return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
		}
		return err
	})
	return doubt, err
}

// appendIfTo returns the message of a request. They share the entries' bytes.
func appendIfTo(r logservice.Conditional) *logv1.AppendIfRequest {
	q := &logv1.AppendIfRequest{Log: sendable(r.Name), IfTail: uint64(r.IfTail), Id: r.ID, IfLogId: uint64(r.IfLog), Incarnation: r.Incarnation}
	if r.Create != nil {
		config := *r.Create
		config.Zone = sendable(config.Zone)
		q.Create = rpc.ConfigTo(config)
	}
	for _, e := range r.Entries {
		entry := &logv1.Entry{Data: e.Data}
		for _, h := range e.Headers {
			entry.Headers = append(entry.Headers, &logv1.Header{BinaryKey: []byte(h.Key), Value: h.Value})
		}
		q.Entries = append(q.Entries, entry)
	}
	return q
}
