package e2e

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestAppendAtomicStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		log := w.log("a")
		ctx := with(w.ctx, w.token("a", wpd.TokenConfig{}, "append:a"))
		cc := w.conn(0)
		opened, err := logv1.NewLogServiceClient(cc).OpenProducer(ctx, &logv1.OpenProducerRequest{LogId: uint64(log.ID()), Exclusive: true})
		require.NoError(t, err)
		part := &logv1.AtomicPart{Log: "a", Generation: opened.GetGeneration(), Entries: []*logv1.Entry{{Data: []byte("x")}}}
		request := &logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Parts: []*logv1.AtomicPart{part}}
		client := logv1.NewTransactionServiceClient(cc)
		begin := func(pieces ...*rpc.UploadPiece) logv1.TransactionService_AppendAtomicStreamClient {
			stream, err := client.AppendAtomicStream(ctx)
			require.NoError(t, err)
			for _, piece := range pieces {
				require.NoError(t, stream.Send(piece))
			}
			return stream
		}
		refusal := func(stream logv1.TransactionService_AppendAtomicStreamClient) error {
			_, err := stream.CloseAndRecv()
			return rpc.FromStatus(err, true)
		}

		_, err = client.AppendAtomic(ctx, request)
		require.ErrorContains(t, err, "needs AppendAtomicStream")
		require.ErrorIs(t, refusal(begin()), wpd.ErrInvalid)
		part.Generation++
		require.ErrorAs(t, refusal(begin(rpc.SplitUpload(request)...)), new(*wpd.FencedError), "a generation that was not given out")
		part.Generation--

		slow := begin(rpc.SplitUpload(request)[0])
		for slow.Send(&rpc.UploadPiece{}) == nil { // tiny messages gain no time
			time.Sleep(time.Second)
		}
		require.NoError(t, ctx.Err())

		// The token ends while one call is sent, and another waits for its commit.
		_, err = w.Node(0).Node().PauseCommits(w.ctx, 1, false)
		require.NoError(t, err)
		waiting, unfinished := begin(rpc.SplitUpload(request)...), begin(rpc.SplitUpload(request)...)
		require.NoError(t, waiting.CloseSend())
		w.Await("the part", func() bool {
			tail, err := log.Tail(w.ctx)
			return err == nil && tail == 2
		})
		require.NoError(t, w.Client().RevokeToken(w.ctx, "a"))
		w.Await("the revocation", func() bool { return errors.Is(refusal(begin()), wpd.ErrUnauthenticated) })
		require.ErrorIs(t, refusal(unfinished), wpd.ErrUnauthenticated)
		answer, err := waiting.CloseAndRecv()
		require.NoError(t, err, "a commit is not reported as a refusal")
		require.EqualValues(t, 1, answer.GetAppended().GetParts()[0].GetFromLsn())
	})
}
