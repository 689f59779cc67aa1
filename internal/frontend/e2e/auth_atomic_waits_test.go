package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestWaitingAtomicAppendEndsWithItsPermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		log := w.log("a")
		client := logv1.NewTransactionServiceClient(w.conn(0))
		request := &logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Parts: []*logv1.AtomicPart{{Log: "a", Entries: []*logv1.Entry{{Data: make([]byte, 6000)}}}}}
		unary := func(secret string) error {
			_, err := client.AppendAtomic(with(w.ctx, secret), request)
			return err
		}
		stream := func(secret string) error {
			stream, err := client.AppendAtomicStream(with(w.ctx, secret))
			for _, piece := range rpc.SplitUpload(request) {
				if err == nil {
					err = stream.Send(piece)
				}
			}
			if err == nil {
				_, err = stream.CloseAndRecv()
			}
			return err
		}
		// interrupt makes a call that waits, takes its permission away, and returns its error.
		interrupt := func(name string, quota uint64, call func(string) error, take func(name string)) error {
			secret := w.token(name, wpd.TokenConfig{AppendBytesPerSec: quota}, "append,read:a")
			ended := make(chan error, 1)
			go func() { ended <- call(secret) }()
			time.Sleep(time.Second)
			require.Empty(t, ended)
			began := time.Now()
			take(name)
			err := <-ended
			require.Less(t, time.Since(began), 5*time.Second)
			return rpc.FromStatus(err, true)
		}
		narrow := func(name string) {
			_, err := w.Client().SetToken(w.ctx, name, wpd.TokenChange{Remove: []string{"append:a"}})
			require.NoError(t, err)
		}
		revoke := func(name string) { require.NoError(t, w.Client().RevokeToken(w.ctx, name)) }

		require.ErrorContains(t, interrupt("unary", 100, unary, narrow), "lacks the permission append")
		require.ErrorContains(t, interrupt("stream", 100, stream, revoke), "was revoked")
		tail, err := log.Tail(w.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 1, tail)

		require.NoError(t, unary(w.root())) // a pause holds only shards that exist
		request.Sequence++

		// The next one waits at the coordinator, behind an append of its id whose commit is paused.
		_, err = w.Node(0).Node().PauseCommits(w.ctx, 1, false)
		require.NoError(t, err)
		first, root, committed := proto.CloneOf(request), w.root(), make(chan error, 1)
		go func() {
			_, err := client.AppendAtomic(with(w.ctx, root), first)
			committed <- err
		}()
		w.Await("the part", func() bool {
			tail, err := log.Tail(w.ctx)
			return err == nil && tail == 4
		})
		request.Sequence++
		err = interrupt("accepted", 0, unary, narrow)
		require.ErrorIs(t, err, wpd.ErrUncertain)
		require.ErrorContains(t, err, "lacks the permission append")
		require.NoError(t, <-committed)
		time.Sleep(time.Second)
		tail, err = log.Tail(w.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 5, tail, "only the two appends of root, and their markers")
	})
}
