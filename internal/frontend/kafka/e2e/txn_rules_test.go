package e2e

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/txn"
)

func TestFencedProducerWritesNothing(t *testing.T) {
	inBothVersions(t, 1, func(w *world, old *producer) {
		w.ok(old.add(1), old.send(0, "0"))
		p := w.producer("x", old.version)
		w.ok(p.send(0, "1"))
		for partition := range int32(2) {
			_, err := ask(w, old.batch(partition, "fenced"), produceCode)
			require.Equal(w, kerr.InvalidProducerEpoch, err)
		}
		require.Error(w, old.offset(9, "", -1))
		for _, err := range []error{old.end(true), old.end(false), old.init()} {
			require.Equal(w, kerr.ProducerFenced, err)
		}
		w.ok(p.send(1, "1"), p.offset(1, "", -1), p.end(true))
		w.agree(1)
	})
}

// Each transaction has the whole timeout, and neither a new participant nor another batch extends it.
func TestTimeoutCountsFromTheFirstParticipant(t *testing.T) {
	inBothVersions(t, 1, func(w *world, p *producer) {
		p.timeout = 10 * time.Second
		w.ok(p.init())
		for n := range int64(2) {
			w.ok(p.write(n))
			time.Sleep(7 * time.Second)
			w.ok(p.end(true))
		}

		w.ok(p.send(0, "late"))
		time.Sleep(7 * time.Second)
		w.ok(p.write(2))
		time.Sleep(5 * time.Second)
		require.Equal(w, kerr.ProducerFenced, p.end(true))
		w.agree(0, 1)
	})
}

func TestOffsetsOfStaleMembersAreRefused(t *testing.T) {
	for name, join := range map[string]func(*kafkatest.Conn) (string, int32){
		"classic": func(c *kafkatest.Conn) (string, int32) {
			r := kafkatest.Ask[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{
				Version: 3, Group: "g", SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 30_000, ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}},
			})
			return r.MemberID, r.Generation
		},
		"consumer": func(c *kafkatest.Conn) (string, int32) {
			return "m", kafkatest.Ask[*kmsg.ConsumerGroupHeartbeatResponse](c, &kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: "g", MemberID: "m", RebalanceTimeoutMillis: 30_000, SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			}).MemberEpoch
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, nil, func(w *world) {
				w.findGroup()
				member, generation := join(w.Conn(0))
				p := w.producer("x", 2)
				w.ok(p.offset(1, "", -1), p.offset(2, member, generation))
				require.Equal(w, kerr.IllegalGeneration, p.offset(3, member, generation-1))
				require.Equal(w, kerr.UnknownMemberID, p.offset(4, "gone", generation))
				w.ok(p.end(true))
				require.EqualValues(w, 2, must(w.groupOffset(true)))
			})
		})
	}
}

func TestPendingOffsets(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, b := w.producer("a", 2), w.producer("b", 1)
		w.ok(a.offset(1, "", -1), a.end(true), a.offset(2, "", -1))
		w.kill(0)
		_, err := w.groupOffset(true)
		require.Equal(w, kerr.UnstableOffsetCommit, err)
		require.EqualValues(w, 1, must(w.groupOffset(false)))
		w.ok(b.offset(3, "", -1), b.end(true), a.end(true))
		require.EqualValues(w, 3, must(w.groupOffset(true)), "the later write counts")

		w.ok(a.offset(4, "", -1))
		must(ask(w, &kmsg.OffsetCommitRequest{
			Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}}}},
		}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }))
		w.ok(a.end(true))
		require.EqualValues(w, 5, must(w.groupOffset(true)))
	})
}

func TestParticipantIsDeletedOrTaken(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		w.ok(p.send(0, "a"))
		w.ok(must(w.log("t~0").Writer(w.Context(), wpd.ExclusiveAt(0))).Close(), p.end(true))
		require.Equal(w, "a", w.committed("t~0"))
		w.ok(p.send(1, "b"))
		must(ask(w, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"t"}}, func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode }))
		w.CreateTopic("t", 2)
		w.ok(p.end(true), p.write(1), p.end(true))
		w.agree(1)
	})
}

func TestAdministratorAbortsTheWholeTransaction(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p, conn := w.producer("x", 2), w.Conn(0)
		w.producer("idle", 2)
		w.ok(p.write(1), p.end(true), p.write(2))
		listed := kafkatest.Ask[*kmsg.ListTransactionsResponse](conn, &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing"}})
		require.Equal(w, []kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "x", ProducerID: p.ID, TransactionState: "Ongoing"}}, listed.TransactionStates)
		require.Equal(w, []int32{0, 1}, must(w.state("x")).Topics[0].Partitions)
		described := kafkatest.Ask[*kmsg.DescribeProducersResponse](conn, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}})
		require.EqualValues(w, 2, described.Topics[0].Partitions[0].ActiveProducers[0].CurrentTxnStartOffset)
		mark := func(commit bool) error {
			m := kmsg.WriteTxnMarkersRequestMarker{ProducerID: p.ID, ProducerEpoch: p.Epoch, Committed: commit, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}}
			return kerr.ErrorForCode(kafkatest.Ask[*kmsg.WriteTxnMarkersResponse](conn, &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{m}}).Markers[0].Topics[0].Partitions[0].ErrorCode)
		}
		require.Equal(w, []error{kerr.ClusterAuthorizationFailed, nil, kerr.InvalidTxnState, kerr.ProducerFenced}, []error{mark(true), mark(false), mark(false), p.end(true)})
		w.agree(1)
		_, err := w.state("unknown")
		require.Equal(w, kerr.TransactionalIDNotFound, err)
		p.timeout = txncoordinator.TimeoutMax + time.Millisecond
		require.Equal(w, kerr.InvalidTransactionTimeout, p.init())
	})
}

func TestPermissionByID(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		other := w.producer("other", 2)
		var err error
		_, w.Token, err = w.Client().CreateToken(w.Context(), "shop", wpd.TokenConfig{Allow: []string{"transaction:shop-*", "read,append:t", "admin:other"}})
		w.ok(err)
		p := w.producer("shop-1", 2)
		_, err = w.state("other")
		for _, err := range []error{err, other.init(), other.send(0, "a"), other.end(false)} {
			require.Equal(w, kerr.TransactionalIDAuthorizationFailed, err)
		}
		other.name = p.name
		require.Equal(w, kerr.InvalidProducerIDMapping, other.send(0, "a"))
		w.ok(p.send(0, "b"), p.end(true))
		require.Len(w, kafkatest.Ask[*kmsg.ListTransactionsResponse](w.Conn(0), &kmsg.ListTransactionsRequest{}).TransactionStates, 1)
	}, testcluster.WithSecurity())
}

func TestAtomicAppendRules(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.producer("kafka", 2)
		try := func(value string, change func(*wpd.Atomic)) ([]wpd.Ack, error) {
			a := w.transfer(w.Client(), value)
			a.ID, a.Sequence = "x", 5
			change(&a)
			return w.Client().AppendAtomic(w.Context(), a)
		}
		same := func(*wpd.Atomic) {}
		acks := must(try("a", same))
		require.Equal(w, "a", w.read(w.log("t~1"), wpd.Earliest))
		w.kill(0)
		require.Equal(w, acks, must(try("a", same)))
		require.Len(w, must(try("a", func(a *wpd.Atomic) { slices.Reverse(a.Parts) })), 2)
		hidden := must(w.Client().Create(w.Context(), "hidden", wpd.LogConfig{Encrypt: true}))
		encrypted := func(a *wpd.Atomic) { a.ID, a.Parts, a.Parts[0].Log = "e", a.Parts[:1], hidden }
		require.Equal(w, must(try("a", encrypted)), must(try("a", encrypted)))
		small := must(w.Client().Create(w.Context(), "small", wpd.LogConfig{EntryBytesMax: 1024}))
		for says, change := range map[string]func(*wpd.Atomic){
			"with other entries":    same,
			`id "e" has committed`:  encrypted,
			"sequence 4 is too old": func(a *wpd.Atomic) { a.Sequence = 4 },
			"t~1: tail is 3, not 2": func(a *wpd.Atomic) { a.Sequence, a.Parts[1].IfTail = 6, 2 },
			"for the same log":      func(a *wpd.Atomic) { a.Parts[1] = a.Parts[0] },
			"has no entries":        func(a *wpd.Atomic) { a.Parts[1].Entries = nil },
			"a Kafka producer":      func(a *wpd.Atomic) { a.ID = "kafka" },
			"needs an ID":           func(a *wpd.Atomic) { a.ID = "" },
			"limit of 10485760":     func(a *wpd.Atomic) { a.Parts[0].Entries[0].Data = make([]byte, txn.AtomicBytesMax) },
			"the limit of 1024": func(a *wpd.Atomic) {
				a.Sequence, a.Parts[1] = 6, wpd.Part{Log: small, Entries: []wpd.Entry{{Data: make([]byte, 2000)}}}
			},
		} {
			_, err := try("b", change)
			require.ErrorContains(w, err, says)
			require.NotErrorIs(w, err, wpd.ErrUncertain)
		}
		acks = must(try("c", func(a *wpd.Atomic) { a.Sequence, a.Parts[1].IfTail = 6, 3; slices.Reverse(a.Parts) }))
		require.Equal(w, []wpd.LSN{3, 5}, []wpd.LSN{acks[0].From, acks[1].From})
		require.Equal(w, []string{"a c", "a c"}, []string{w.committed("t~0"), w.committed("t~1")})
	}, testcluster.WithEncryption())
}

func TestEpochOverflows(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		p.Epoch = math.MaxInt16 - 1
		w.plant(idleRows("x", p.Producer, 0, 0))
		old := *p
		w.ok(p.write(1), p.end(true), old.end(true))
		require.Equal(w, old.Producer, p.Producer, "a retry gets the same new producer")
		require.Zero(w, p.Epoch)
		w.kill(0)
		w.ok(p.write(2), p.end(true))
		w.agree(1, 2)
	})
}

// idleRows returns a shard's entry with an idle id, and with copies of it under other names.
// Its format is in docs/internals/format/logs.md, "Transactional ids".
func idleRows(id string, p txn.Producer, copies int, idle time.Duration) []byte {
	now := time.Now()
	numbers := []int64{
		p.ID, 0, 0, 0, // producer ids
		int64(p.Epoch), 0, 0, 0, // their epochs
		now.UnixMicro(), 0, 0, 0, // the serial first
		0, 0, // flags and cause
		int64(time.Minute),         // timeout
		now.Add(-idle).UnixMicro(), // updated
		0, 0, 0,                    // no token, participants or acknowledgements
	}
	entry := []byte{1, 1, 0} // version, base and attachment
	name := id
	for i := range copies + 1 {
		entry = binary.AppendUvarint(entry, uint64(len(name)))
		entry = append(entry, name...)
		for _, n := range numbers {
			entry = binary.AppendUvarint(entry, uint64(n))
		}
		name = fmt.Sprint(id, i)
	}
	return entry
}

// plant adds rows to the shard of "x" that would take long to make, and restarts the node.
func (w *world) plant(entry []byte) {
	logs := w.Node(0).Node().Logs()
	for owned := range logs.Owned() {
		if owned.Name == shardOf("x") {
			must(logcall.Once(w.Context(), w.Node(0).Node().Client().Service(), logcall.Request{Log: owned.Log, Entries: []fragment.Entry{{Data: entry}}}))
		}
	}
	w.kill(0)
}

func TestFullShardForgetsOnlyIdleIDs(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		p.timeout = time.Hour
		w.ok(p.init(), p.write(1))
		w.plant(idleRows("idle", txn.Producer{ID: 16}, 8200, 15*time.Minute-10*time.Second))
		late := &producer{w: w, Producer: txn.Producer{ID: -1, Epoch: -1}, timeout: time.Minute}
		for i := 0; late.name == "" || shardOf(late.name) != shardOf("x"); i++ {
			late.name = fmt.Sprint("late", i)
		}
		require.Equal(w, kerr.PolicyViolation, late.init())
		time.Sleep(11 * time.Second)
		w.ok(late.init(), p.end(true))
		w.agree(1)
	})
}

func TestFullShardForgetsOnlyExpiredIDs(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.Kafka.TransactionRetention = time.Hour }, func(w *world) {
		p := w.producer("x", 2)
		p.timeout = time.Hour
		w.ok(p.init(), p.write(1))
		w.plant(idleRows("idle", txn.Producer{ID: 16}, 8200, time.Hour-30*time.Second))
		late := &producer{w: w, Producer: txn.Producer{ID: -1, Epoch: -1}, timeout: time.Minute}
		for i := 0; late.name == "" || shardOf(late.name) != shardOf("x"); i++ {
			late.name = fmt.Sprint("late", i)
		}
		require.Equal(w, kerr.PolicyViolation, late.init())
		time.Sleep(2 * time.Minute)
		w.ok(late.init(), p.end(true))
		w.agree(1)
	})
}
