package client

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// AppendRecords appends a Kafka record batch to a partition's log, as record.proto describes, and
// returns its first LSN. After ErrUncertain, the same call stores the batch at most once.
// Further errors: ErrNotFound, ErrInvalid, *LimitError, *SequenceError, *FencedError.
func (a *Admin) AppendRecords(ctx context.Context, topic string, log fragment.LogID, batch []byte) (fragment.LSN, error) {
	return poolOf(a.pool).appendRecords(ctx, topic, log, batch)
}

// AppendRecords is Admin.AppendRecords.
func (s *Service) AppendRecords(ctx context.Context, topic string, log fragment.LogID, batch []byte) (fragment.LSN, error) {
	return s.pool.appendRecords(ctx, topic, log, batch)
}

func (p *pool) appendRecords(ctx context.Context, topic string, log fragment.LogID, batch []byte) (fragment.LSN, error) {
	var answer *logv1.AppendRecordsResponse
	err := p.call(ctx, deduplicated, func(ctx context.Context, c *conn, opts ...grpc.CallOption) error {
		stream, err := logv1.NewRecordServiceClient(c).AppendRecords(ctx, opts...)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(batch, rpc.AppendFrameBytes) {
			err := stream.Send(&logv1.AppendRecordsRequest{Topic: sendable(topic), LogId: uint64(log), Part: part})
			if errors.Is(err, io.EOF) {
				break // CloseAndRecv says why
			} else if err != nil {
				return err
			}
		}
		answer, err = stream.CloseAndRecv()
		return err
	})
	return fragment.LSN(answer.GetFromLsn()), err
}
