package e2e

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

type recordAppender func(topic string, log wpd.LogID, batch []byte) (wpd.LSN, error)

func (f recordAppender) AppendRecords(_ context.Context, topic string, log wpd.LogID, batch []byte) (wpd.LSN, error) {
	return f(topic, log, batch)
}

func TestAppendRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		log := w.log("a")
		w.log("other")
		ctx := with(w.ctx, w.token("a", wpd.TokenConfig{}, "append:a"))
		forwarder := logv1.NewRecordServiceClient(w.conn(2))
		begin := func(topic string, log wpd.LogID, part []byte) logv1.RecordService_AppendRecordsClient {
			stream, err := forwarder.AppendRecords(ctx)
			require.NoError(t, err)
			require.NoError(t, stream.Send(&logv1.AppendRecordsRequest{Topic: topic, LogId: uint64(log), Part: part}))
			return stream
		}
		call := func(topic string, log wpd.LogID, batch []byte) (wpd.LSN, error) {
			answer, err := begin(topic, log, batch).CloseAndRecv()
			return wpd.LSN(answer.GetFromLsn()), rpc.FromStatus(err, true)
		}
		batch, err := records.Record{Key: bytes.Repeat([]byte("k"), 300_000)}.Batch(records.None, 1<<20)
		require.NoError(t, err)
		_, err = call("a", log.ID(), batch)
		require.ErrorContains(t, err, "no producer id")
		records.SetProducer(batch, topics.Producer{ID: 1})
		_, err = call("a", log.ID(), batch[:100])
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_, err = call("other", log.ID(), batch)
		require.ErrorIs(t, err, wpd.ErrNotFound)
		require.Error(t, begin("a", log.ID(), batch[:100]).RecvMsg(new(logv1.AppendRecordsResponse)), "a stalled call")
		require.NoError(t, ctx.Err())

		// The first answer is lost, and the log moves before the second attempt.
		topic, err := topicio.Open(w.ctx, w.Client(), "a")
		require.NoError(t, err)
		lost := false
		producer := topicio.NewProducer(recordAppender(func(topic string, log wpd.LogID, batch []byte) (wpd.LSN, error) {
			lsn, err := call(topic, log, batch)
			if err != nil || lost {
				return lsn, err
			}
			lost = true
			_, err = w.Node(0).Node().MoveLog(w.ctx, "a", "n2")
			require.NoError(t, err)
			return 0, wpd.ErrUncertain
		}), topic)
		for want := range wpd.LSN(2) {
			lsn, err := producer.Append(w.ctx, 0, batch)
			require.NoError(t, err)
			require.Equal(t, want+1, lsn)
		}
	})
}

func TestKeySearchWithoutPermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		_, err := logv1.NewTopicServiceClient(w.conn(0)).CreateTopic(with(w.ctx, w.root()), &logv1.CreateTopicRequest{Name: "t", Partitions: 3})
		require.NoError(t, err)
		topic, err := topicio.Open(w.ctx, w.client(0, w.token("t", wpd.TokenConfig{}, "append:t")), "t")
		require.NoError(t, err)
		index := topicio.NewKeyIndex(topic, topicio.Murmur2)
		require.NoError(t, index.Update(w.ctx))
		require.ErrorIs(t, index.Incomplete(), wpd.ErrNotAllowed)
		require.Len(t, index.Remove([]byte("k")), 2)
	})
}
