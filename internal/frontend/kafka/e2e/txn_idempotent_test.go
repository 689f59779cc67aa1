package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/txn"
)

func TestFencedProducerWritesNoUnmarkedBatch(t *testing.T) {
	inBothVersions(t, 3, func(w *world, old *producer) {
		w.move(0, shardOf("x"), "t~0")
		w.move(1, "t~1")
		send := func(p txn.Producer, partition, sequence int32, value string) error {
			b := recordtest.Batch(0, recordtest.Values(value)...)
			b.ProducerID, b.ProducerEpoch = p.ID, p.Epoch
			b.FirstSequence = sequence
			_, err := ask(w, kafkatest.ProduceRequest("t", partition, recordtest.Seal(b)), produceCode)
			return err
		}
		w.ok(old.send(0, "aborted"))
		w.producer("x", old.version)
		require.Equal(w, kerr.InvalidProducerEpoch, send(old.Producer, 0, 1, "fenced"))
		require.Equal(w, kerr.InvalidProducerEpoch, send(old.Producer, 1, 0, "fenced"), "also where it never wrote")

		fromEarlierVersion := txn.Producer{ID: old.ID ^ shardlog.Count}
		w.ok(send(fromEarlierVersion, 1, 0, "idempotent"))
		require.Empty(w, w.committed("t~0"))
		require.Equal(w, "idempotent", w.committed("t~1"))
	})
}
