package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
)

// follow connects the members to their group's coordinator.
func (w *world) follow(all ...*member) {
	at := w.coordinator(all[0].group)
	for _, m := range all {
		m.Conn = w.Conn(at)
	}
}

// dieStoring kills the coordinator while it stores what send causes: before the bucket has that,
// or after, but before the node hears of it.
func (w *world) dieStoring(stored bool, send func()) {
	w.Helper()
	at := w.coordinator("g")
	faults := w.Node(at).Faults
	held := faults.Add(blobtest.Fault{Kind: blobtest.Create, Late: stored, Hang: !stored, Count: 1})
	send()
	require.NoError(w, held.Wait(w.Context(), 1))
	w.Kill(at)
	if stored {
		held.Release()
		w.Await("the write", func() bool { return faults.Landed() == 1 })
	}
}

func TestMembersGoOnWithoutARebalance(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(w *world, at int){
		"kill": func(w *world, at int) { w.Kill(at) },
		"stop": func(w *world, at int) { w.Stop(at) },
		"drain": func(w *world, at int) {
			require.NoError(w, w.Node(at).Node().DrainNode(w.Context(), w.Node(at).Name, func(uint64) error { return nil }))
			w.Await("another coordinator", func() bool { return w.coordinator("g") != at })
		},
		"restart all": func(w *world, _ int) {
			w.Kill(w.All()...)
			w.Start(w.All()...)
			w.AwaitBrokers()
		},
	} {
		for _, journal := range testenv.Cases([]bool{name == "kill"}, []bool{false, true}) {
			t.Run(fmt.Sprint(name, " journal=", journal), func(t *testing.T) {
				inWorld(t, 3, func(c *node.Config) { c.Kafka.GroupJournal = journal }, func(w *world) {
					a, b := w.member("g"), w.member("g")
					w.settle(a, b)
					require.NoError(w, a.commit(7, 8))
					lose(w, w.coordinator("g"))
					w.follow(a, b)
					require.Equal(w, map[string]int64{"t/0": 7, "t/1": 8}, b.committed())
					require.NoError(w, errors.Join(a.heartbeat(), b.heartbeat(), a.commit(9)))
					got, err := b.sync()
					require.NoError(w, err)
					require.Equal(w, assignment(1), got)
					require.Equal(w, []string{"g"}, w.listed("Stable"))

					for range 3 { // the new coordinator watches their sessions
						time.Sleep(sessionTimeout / 2)
						err = a.heartbeat()
					}
					require.Equal(w, kerr.RebalanceInProgress, err)
					require.Equal(w, kerr.UnknownMemberID, b.commit(1))
				})
			})
		}
	}
}

func TestCoordinatorDiesWhileItStores(t *testing.T) {
	t.Parallel()
	for _, stored := range []bool{false, true} {
		t.Run(fmt.Sprint("a commit, stored=", stored), func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				a := w.member("g")
				w.settle(a)
				require.NoError(w, a.commit(1, 1))
				w.dieStoring(stored, func() { require.NoError(w, a.Send(a.commitRequest("t", "", 2, 2))) })
				_, err := a.Receive()
				require.Error(w, err, "no answer")
				w.follow(a)
				want := map[bool]int64{false: 1, true: 2}[stored]
				require.Equal(w, map[string]int64{"t/0": want, "t/1": want}, a.committed())
				require.NoError(w, a.commit(3))
			})
		})
		t.Run(fmt.Sprint("a rebalance, stored=", stored), func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				a, b, left := w.member("g"), w.member("g"), w.member("g")
				b.instance = new("b")
				w.settle(a, b, left)
				left.leave()
				b.id, b.generation = "", -1 // its process restarts
				w.join(a, b)
				require.NoError(w, b.Send(b.syncRequest()))
				w.dieStoring(stored, func() { require.NoError(w, a.Send(a.syncRequest(b, a))) })
				_, err := b.Receive()
				require.Error(w, err, "no member has an assignment that is not stored")
				w.follow(a, b, left)
				got, err := b.sync()
				if stored {
					require.NoError(w, err)
					require.Equal(w, assignment(0), got)
					require.NoError(w, a.commit(1))
					require.Equal(w, kerr.UnknownMemberID, left.commit(2))
					return
				}
				require.Equal(w, kerr.UnknownMemberID, err, "not FENCED_INSTANCE_ID, which would end the client")
				require.Equal(w, kerr.IllegalGeneration, a.commit(1))
				require.Empty(w, a.committed())
				left.leave()
				b.id, b.generation = "", -1
				w.settle(a, b)
			})
		})
	}
}

// The old coordinator still reaches its clients and the bucket.
func TestOldCoordinatorCommitsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		stale := w.member("g")
		w.settle(stale)
		require.NoError(w, stale.commit(1))
		old := w.coordinator("g")
		others := []int{(old + 1) % 3, (old + 2) % 3}
		w.Partition(w.Names(old), w.Names(others...))
		next := stale.at(others[0])
		w.Await("a new coordinator", func() bool {
			next.Conn = w.Conn(others[0])
			if next.heartbeat() == nil {
				return true
			}
			next.Conn = w.Conn(others[1])
			return next.heartbeat() == nil
		})
		w.settle(next)
		require.NoError(w, next.commit(2))

		require.Error(w, stale.commit(99))
		w.Await("the old coordinator to refuse heartbeats", func() bool { return stale.heartbeat() != nil })
		w.Heal()
		require.Positive(w, w.Faults()["cut"])
		w.Await("the old coordinator to know", func() bool { return stale.commit(99) == kerr.NotCoordinator })
		require.Equal(w, map[string]int64{"t/0": 2}, next.committed())

		// When the shard comes back, the node does not go on from what it remembers.
		w.Await("the move", func() bool {
			_, err := w.Node(old).Node().MoveLog(w.Context(), shardLog("g"), w.Node(old).Name)
			return err == nil
		})
		require.Equal(w, kerr.IllegalGeneration, stale.commit(99))
		require.NoError(w, next.at(old).commit(3))
	})
}

func TestBucketOutage(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a := w.member("g")
		w.settle(a)
		held := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		require.Equal(w, kerr.CoordinatorLoadInProgress, a.commit(1))
		require.Positive(w, held.Hits())
		require.NoError(w, a.heartbeat())
		held.Release()
		w.Await("a commit", func() bool { return a.commit(2) == nil })
		require.Equal(w, map[string]int64{"t/0": 2}, a.committed())
	})
}

func TestCommitsOfOneConnectionOverlapInOrder(t *testing.T) {
	inWorld(t, 1, holdJobs, func(w *world) {
		const latency = 100 * time.Millisecond
		a := w.member("g")
		w.settle(a)
		w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: latency})
		began := time.Now()
		for offset := range int64(50) {
			require.NoError(w, a.Send(a.commitRequest("t", "", 50-offset)))
		}
		for range 50 {
			require.NoError(w, a.send(nil))
		}
		require.Less(w, time.Since(began), 5*latency)
		require.Equal(w, map[string]int64{"t/0": 1}, a.committed())

		creates := w.Node(0).Faults.Count(blobtest.Create)
		require.NoError(w, a.commit(1))
		require.Equal(w, creates, w.Node(0).Faults.Count(blobtest.Create), "an idle consumer's commits write nothing")
		old := &kmsg.OffsetFetchRequest{Version: 1, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}}
		got := kafkatest.Ask[*kmsg.OffsetFetchResponse](a.Conn, old).Topics[0].Partitions
		require.Equal(w, []int64{1, -1}, []int64{got[0].Offset, got[1].Offset})
	})
}
