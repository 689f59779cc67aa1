package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

func (w *world) restoreWarnings(as string) string {
	return strings.Join(must(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "t", As: as})).Warnings, "\n")
}

func TestRestoreAbortsOpenTransactions(t *testing.T) {
	inBothVersions(t, 3, func(w *world, p *producer) {
		w.ok(p.write(1), p.end(true), p.write(2))
		w.deleteTopicWithRetries()
		require.Regexp(w, `aborted in all their topics.*: "x"\.$`, w.restoreWarnings(""))
		require.Error(w, p.end(true))
		w.agree(1)

		w.ok(p.init(), p.write(2), p.end(true))
		w.agree(1, 2)
	})
}

func TestRestoreNamesTransactionsThatHaveCommittedWithoutIt(t *testing.T) {
	onRecorded(t, "missed-commit", func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		w := &world{t, c}
		require.Regexp(w, `^[^\n]* may have committed in other topics: "x"\.$`, w.restoreWarnings(""))
		require.Equal(w, "remembered", w.committed("t~0"))
		committed := w.producer("x", 1)
		w.ok(committed.write(2), committed.end(true))
	})
}

func TestRestoreCompletesACommitThatTheTopicHasMissed(t *testing.T) {
	inBothVersions(t, 3, func(w *world, p *producer) {
		aborted := w.producer("y", 1)
		w.ok(p.write(1), p.end(true), aborted.send(0, "aborted"), p.write(2))
		w.deleteTopicWithRetries()
		for i := range 3 { // the next coordinator cannot ask the topic what is open
			w.move(i, shardOf("x"))
		}
		w.ok(p.end(true), aborted.end(false))
		if p.version == 1 { // only an open transaction can be aborted
			begin := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: p.name, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g"}
			must(ask(w, begin, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode }))
		}
		w.ok(p.end(false)) // the row forgets the commit
		require.Empty(w, w.restoreWarnings(""))
		w.agree(1, 2)

		w.ok(p.write(3), p.end(true))
		w.agree(1, 2, 3)
		require.Equal(w, "1 2 3", w.offline(w.bucket(), "t~0", offline.ReadOptions{}))
		require.Equal(w, []string{"1", "2", "3"}, decoded(w.bucket())["t~0"])
		w.deleteTopicWithRetries()
		require.Empty(w, w.restoreWarnings("again"))
		require.Equal(w, "1 2 3", w.committed("again~0"))
	})
}

// The item stays while the checkpoint hangs, and the first append must not come between the records and their marker.
func TestUnfinishedRestoreHasTheMissedCommit(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 1)
		w.ok(p.write(1))
		w.deleteTopicWithRetries()
		w.ok(p.end(true))
		time.Sleep(time.Second)
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.Prefix, Hang: true})
		warnings := make(chan string)
		go func() { warnings <- w.restoreWarnings("") }()
		time.Sleep(time.Second)
		require.Equal(w, "t", must(w.Node(0).Node().Logs().Trash().ListTrash(w.Context(), logservice.TrashListing{}))[0].RestoredAs)
		w.ok(p.send(0, "2"), p.end(false))
		require.Equal(w, "1", w.committed("t~0"))
		require.Equal(w, "1", w.committed("t~1"))
		held.Release()
		require.Empty(w, <-warnings)
		w.agree(1)
	})
}

func TestRestoreOfAnEarlierStateAbortsNothing(t *testing.T) {
	for _, commitFirst := range []bool{false, true} {
		inWorld(t, 1, nil, func(w *world) {
			p := w.producer("x", 1)
			w.ok(p.write(1))
			must(w.firstAdmin().ConfigureTopic(w.Context(), &logv1.ConfigureTopicRequest{Name: "t", Config: &logv1.LogConfig{RetentionBytes: new(uint64(1 << 30))}}))
			if commitFirst {
				w.ok(p.end(true))
				w.agree(1)
			}
			warnings := w.restoreWarnings("back")
			if commitFirst {
				require.Empty(w, warnings)
				require.Equal(w, "1", w.committed("back~0"))
			} else {
				require.Contains(w, warnings, "open where it ends")
				require.Empty(w, w.committed("back~0"))
			}
			w.ok(p.end(true))
			w.agree(1)
		})
	}
}
