package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

func (w *world) deleteTopicWithRetries() {
	req := &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"t"}}
	must(ask(w, req, func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode }))
}

func TestTransactionGoesOnInARecreatedTopic(t *testing.T) {
	inBothVersions(t, 3, func(w *world, p *producer) {
		w.ok(p.send(0, "deleted"))
		w.deleteTopicWithRetries()
		w.CreateTopic("t", 2)
		_, err := ask(w, p.batch(0, "not-announced-again"), produceCode)
		w.ok(err, p.end(true))
		require.Equal(w, "not-announced-again", w.committed("t~0"))
	})
}

// The producer acts like librdkafka: it drops a refused batch, and keeps its epoch and its count of sequences.
func TestRecreatedTopicDoesNotWaitForADroppedBatch(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 1)
		w.ok(p.send(0, "deleted"), p.end(true))
		w.deleteTopicWithRetries()
		w.CreateTopic("t", 2)
		began := time.Now()
		for range 2 {
			_, err := ask(w, p.batch(0, "dropped"), produceCode)
			require.Equal(w, kerr.InvalidTxnState, err)
			p.sequences[0]++
		}
		w.ok(p.write(1), p.end(true))
		require.Less(w, time.Since(began), 5*time.Second)
		w.agree(1)
	})
}

func TestRevivedTopicHasItsPartOfACommit(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.ok(w.Client().SetTrashWindow(w.Context(), 0))
		time.Sleep(time.Minute) // for the interim checkpoint of that change
		p := w.producer("x", 2)
		w.ok(p.write(1))
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.Prefix, Hang: true})
		heldInterim := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.InterimPrefix, Hang: true})
		w.deleteTopicWithRetries()
		w.ok(p.end(true))
		next := make(chan error, 1)
		go func() { next <- p.end(false) }() // this decision replaces the commit in the row
		time.Sleep(3 * time.Second)
		withoutCheckpoint := w.bucket().Clone()
		held.Release()
		heldInterim.Release()
		w.ok(<-next)
		afterwards := w.bucket().Clone()
		w.Kill(0)

		aborted, c := w.recover(withoutCheckpoint)
		require.Empty(w, aborted)
		require.Equal(w, "1", w.read(must(c.Log(w.Context(), "t~0")), wpd.Earliest))

		_, c = w.recover(afterwards)
		_, err := c.Log(w.Context(), "t~0")
		require.ErrorIs(w, err, wpd.ErrNotFound)
	})
}
