package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/txn"
)

func (w *world) firstAdmin() *client.Admin {
	a := must(client.DialAdmin(w.Context(), client.Config{Addrs: []string{w.Node(0).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial}))
	w.Cleanup(func() { w.ok(a.Close()) })
	return a
}

// forkTopic takes groups as "old=new".
func (w *world) forkTopic(source, name string, at *int64, groups ...string) (*logv1.ForkTopicResponse, error) {
	r := &logv1.ForkTopicRequest{Source: source, Name: name, AtMicros: at, IfNotExists: true}
	for _, g := range groups {
		from, to, _ := strings.Cut(g, "=")
		r.Groups = append(r.Groups, &logv1.GroupCopy{From: from, To: to})
	}
	return w.firstAdmin().ForkTopic(w.Context(), r)
}

// moment returns a time that lies between all that came before and all that follows.
func moment() *int64 {
	time.Sleep(100 * time.Millisecond)
	defer time.Sleep(100 * time.Millisecond)
	return new(time.Now().UnixMicro())
}

func (w *world) holds(topic string, partitions ...string) {
	w.Helper()
	for n, want := range partitions {
		require.Equal(w, want, w.committed(fmt.Sprint(topic, "~", n)), "partition %d of %s", n, topic)
	}
}

// betweenMarkers returns times before which a transaction had only one of its two markers.
func (w *world) betweenMarkers(logs []*wpd.Log) (times []int64) {
	first := map[txn.ID]fragment.Micros{}
	for n, l := range logs { // node n writes it
		tail := must(l.Tail(w.Context(), wpd.Linearizable()))
		w.ok(txn.Markers(w.Context(), w.Node(n).Node().Logs().Read, l.ID(), 1, tail, func(b fragment.Batch, m txn.MarkerInfo) bool {
			if other, seen := first[m.ID]; seen && other != b.Time() {
				times = append(times, int64(max(other, b.Time())))
			}
			first[m.ID] = b.Time()
			return true
		}))
	}
	return times
}

func TestTopicForkSplitsNoTransaction(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"bucket", "journal"} {
		t.Run(durability, func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				w.CreateTopic("s", 3, "wpd.durability", durability)
				var logs []*wpd.Log
				for n := range 3 {
					logs = append(logs, w.log(fmt.Sprint("s~", n)))
					w.move(n, logs[n].Name())
				}
				var writers sync.WaitGroup
				var mu sync.Mutex
				acked := map[string]int64{}
				for id := range uint64(4) {
					writers.Go(func() {
						rng := rand.New(rand.NewPCG(1, id))
						for i := range testenv.Pick(5, 10) {
							a, value := wpd.Atomic{}, fmt.Sprint(id, "/", i)
							for _, n := range rng.Perm(3)[:2] {
								a.Parts = append(a.Parts, wpd.Part{Log: logs[n], Entries: []wpd.Entry{{Data: []byte(value)}}})
							}
							must(w.Client().AppendAtomic(w.Context(), a))
							mu.Lock()
							acked[value] = time.Now().UnixMicro()
							mu.Unlock()
						}
					})
				}
				asOf := map[string]int64{} // by fork: it has all that was acknowledged earlier
				for i := range 3 {
					name := fmt.Sprint("now", i)
					asOf[name] = *moment()
					must(w.forkTopic("s", name, nil))
				}
				writers.Wait()
				must(w.forkTopic("s", "all", nil))
				lowered, between := 0, w.betweenMarkers(logs)
				for i := range testenv.Pick(10, 40) { // the markers are written shortly before the acknowledgement
					name, at := fmt.Sprint("then", i), acked[fmt.Sprint(i%4, "/", i/4)]-int64(10+i%5*5)*1000
					if i%3 == 0 && i/3 < len(between) {
						at = between[i/3]
					}
					warnings := strings.Count(fmt.Sprint(must(w.forkTopic([]string{"s", "all"}[i%2], name, &at)).Warnings), "ends earlier")
					asOf[name], lowered = at-int64(warnings)*1e6, lowered+warnings
				}
				require.Positive(w, lowered, "no time lay between two markers")
				for name, at := range asOf {
					parts := map[string]int{}
					for n := range 3 {
						for value := range strings.FieldsSeq(w.committed(fmt.Sprint(name, "~", n))) {
							parts[value]++
						}
					}
					for value, when := range acked {
						require.True(w, parts[value] == 2 || parts[value] == 0 && when >= at, "%s has %d parts of %s", name, parts[value], value)
					}
				}
			}, testcluster.WithLinks(testcluster.Link{Delay: 5 * time.Millisecond}, testcluster.Link{Delay: 2 * time.Millisecond}))
		})
	}
}

// The marker of partition 1 is later than any difference between clocks.
func TestTopicForkBetweenDistantMarkers(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		p, other := w.producer("x", 2), w.producer("other", 2)
		near, far := (w.Leader()+1)%3, (w.Leader()+2)%3
		w.move(near, "t~0", shardOf("x"))
		w.move(far, "t~1", shardOf("other"))
		w.ok(p.send(0, "a"), p.send(1, "a"), p.end(true), p.send(0, "b"), p.send(1, "b"))
		w.CutPort(testcluster.Stalled, w.Node(near).Name, w.Node(far).Addr())
		w.ok(p.end(true))
		at := moment()
		time.Sleep(8 * time.Second)
		w.Heal()
		w.ok(other.send(1, "c"), other.end(true))
		w.holds("t", "a b", "a b c")
		require.Contains(w, fmt.Sprint(must(w.forkTopic("t", "f", at)).Warnings), "ends earlier in partition 0 (offsets left out: 1)")
		w.holds("f", "a", "a")
	})
}

func TestTopicForkOfCleanedTopic(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.ok(w.firstAdmin().DeleteTopic(w.Context(), "t", 0))
		w.CreateTopic("t", 2, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0")
		p, early := w.producer("x", 2), moment()
		w.ok(p.send(0, "a1"), p.send(1, "a1"), p.end(true), p.send(0, "a2"), p.send(1, "a2"))
		inside := moment()
		must(w.forkTopic("t", "open", nil))
		w.ok(p.end(true))
		after := moment()
		require.EqualValues(w, 4, must(w.Client().RunGC(w.Context())).CleanedLogs)
		w.holds("open", "a1", "a1")
		w.ok(p.send(0, "a3"), p.send(1, "a3"), p.end(true))
		for why, at := range map[string]*int64{"no longer has its state": early, "cleaned a transaction": inside} {
			_, err := w.forkTopic("t", "f", at)
			require.ErrorContains(w, err, why)
		}
		must(w.forkTopic("t", "f", after))
		w.holds("f", "a2", "a2")
		w.ok(p.send(0, "a4"), p.end(true))
		_, err := w.forkTopic("t", "g", after)
		require.ErrorContains(w, err, "may have cleaned a part")
	})
}

func TestTopicForkCopiesGroups(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		offset := func(group, topic string) string {
			o := must(ask(w, &kmsg.OffsetFetchRequest{Version: 7, Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}},
				func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode })).Topics[0].Partitions[0]
			return fmt.Sprint(o.Offset, *o.Metadata)
		}
		p, empty := w.producer("x", 2), moment()
		w.ok(p.write(1), p.end(true), p.write(2))
		require.Empty(w, must(w.forkTopic("t", "f", nil, "g=h")).Warnings)
		w.ok(p.end(true))
		w.holds("f", "1", "1")
		require.Equal(w, "1", offset("h", "f"))
		require.Equal(w, []uint32{0}, must(w.forkTopic("t", "early", empty, "g=h")).Groups[0].Lowered)
		require.Equal(w, []string{"0", "1"}, []string{offset("h", "early"), offset("h", "f")})

		must(ask(w, &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 3, Metadata: new(" note")}}},
		}}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }))
		must(ask(w, &kmsg.JoinGroupRequest{Version: 1, Group: "g", SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "p", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}}},
			func(r *kmsg.JoinGroupResponse) int16 { return r.ErrorCode }))
		for groups, want := range map[string]error{"none=i": api.ErrNotFound, "h=i": api.ErrInvalid, "g=g": api.ErrForbidden, "g=i g=i": api.ErrInvalid, "g=": api.ErrInvalid} {
			_, err := w.forkTopic("t", "refused", nil, strings.Fields(groups)...)
			require.ErrorIs(w, err, want, groups)
		}
		require.Empty(w, must(w.firstAdmin().Topics(w.Context(), &logv1.ListTopicsRequest{Prefix: "refused"})))

		down := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.Prefix, Hang: true})
		_, err := w.forkTopic("t", "cut", nil, "g=i")
		require.ErrorIs(w, err, api.ErrUncertain)
		require.Positive(w, down.Hits())
		down.Remove()
		require.True(w, must(w.forkTopic("t", "cut", nil, "g=i")).Existed)
		require.Equal(w, "3 note", offset("i", "cut"))
		require.Empty(w, must(w.forkTopic("t", "cut", nil, "g=i")).Groups)
		_, err = w.forkTopic("f", "cut", nil)
		require.ErrorIs(w, err, api.ErrExists)
	})
}

func TestTopicForkIsIndependent(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, ctx, conn := w.firstAdmin(), w.Context(), w.Conn(0)
		produce := func(topic string, n int32, values ...string) int64 {
			b := recordtest.Batch(0, recordtest.Values(values...)...)
			b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, 0
			return must(conn.Produce(topic, n, recordtest.Seal(b)))
		}
		must(a.GrowTopic(ctx, "t", 3))
		early := moment()
		produce("t", 0, "a")
		produce("t", 1, "b", "c")
		require.Contains(w, fmt.Sprint(must(w.forkTopic("t", "empty", early)).Warnings), "The fork is empty")
		w.ok(w.log("t~1").Trim(ctx, 2))
		require.Contains(w, fmt.Sprint(must(w.forkTopic("t", "early", early)).Warnings), "trimmed in partition 1")
		require.Equal(w, []uint64{1, 2, 0}, must(w.forkTopic("t", "f", nil)).EndOffsets)
		require.Equal(w, []int64{1, 1}, []int64{produce("f", 0, "own"), produce("f", 0, "own")})
		_, err := w.forkTopic("t", "f", early)
		require.ErrorIs(w, err, api.ErrExists)
		require.True(w, must(w.forkTopic("t", "early", early)).Existed)
		bucket := w.bucket().Clone()

		must(a.GrowTopic(ctx, "f", 4))
		must(w.forkTopic("f", "second", nil))
		w.ok(a.DeleteTopic(ctx, "t", 0), a.DeleteTopic(ctx, "f", 0))
		must(w.Client().Service().RunGC(ctx, logservice.EmptyingCycle))
		w.kill(0)
		w.holds("second", "a own", "c", "", "")

		_, c := w.recover(bucket.Clone())
		require.Equal(w, "c", w.read(must(c.Log(ctx, "f~1")), wpd.Earliest), "no chain has this partition")

		for _, key := range bucket.Keys(checkpoint.Prefix) {
			w.ok(bucket.Delete(ctx, key))
		}
		r := must(node.OpenRecovery(ctx, node.RecoverConfig{Store: blobstore.New(bucket, blobstore.Options{}), DataDir: w.TempDir()}))
		defer r.Close()
		require.Contains(w, fmt.Sprint(must(r.Run(ctx)).Conflicts), "only 1 of its 3 partitions")
	})
}

func TestTopicForkOfEncryptedTopic(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, ctx := w.firstAdmin(), w.Context()
		w.ok(a.DeleteTopic(ctx, "t", 0))
		w.CreateTopic("t", 2, "wpd.encrypt", "true")
		must(w.Client().AppendAtomic(ctx, w.transfer(w.Client(), "a")))
		at := moment()
		must(w.Client().AppendAtomic(ctx, w.transfer(w.Client(), "b")))
		require.True(w, must(w.forkTopic("t", "f", at)).Topic.Config.GetEncrypt())
		require.ErrorContains(w, a.EraseTopic(ctx, "t", 0), "delete the fork first")
		w.holds("f", "a", "a")
		w.ok(a.EraseTopic(ctx, "f", 0))
		w.holds("t", "a b", "a b")
		w.ok(a.EraseTopic(ctx, "t", 0))
	}, testcluster.WithEncryption())
}

// It gives figures of docs/reference/benchmarks.md, in fake time.
func TestTopicForkCost(t *testing.T) {
	testenv.FullOnly(t, "it has 5,000 logs")
	near := testcluster.Link{Delay: 50 * time.Microsecond}
	inWorld(t, 3, nil, func(w *world) {
		w.CreateTopic("wide", 1000)
		var parts []wpd.Part
		for n := range 1000 {
			parts = append(parts, wpd.Part{Log: w.log(fmt.Sprint("wide~", n)), Entries: []wpd.Entry{{Data: make([]byte, 4096)}}})
		}
		var at *int64
		for range 2 {
			at = moment()
			for some := range slices.Chunk(parts, 50) {
				must(w.Client().AppendAtomic(w.Context(), wpd.Atomic{Parts: some}))
			}
		}
		must(w.firstAdmin().Groups().ResetGroup(w.Context(), &logv1.ResetGroupRequest{
			Name: "g", Topics: []*logv1.TopicPartitions{{Topic: "wide"}}, To: &logv1.ResetGroupRequest_Latest{Latest: true},
		}))
		measure := func(name string, at *int64, groups ...string) {
			began, reads := time.Now(), w.Node(0).Faults.Count(blobtest.Read)
			must(w.forkTopic("wide", name, at, groups...))
			t.Logf("%s: %v, %d reads", name, time.Since(began), w.Node(0).Faults.Count(blobtest.Read)-reads)
		}
		objects := w.bucket().Keys("chains/")
		measure("now", nil)
		measure("earlier", at)
		require.Equal(w, objects, w.bucket().Keys("chains/"), "no entry is copied")
		measure("with-group", nil, "g=h")
		w.kill(0, 1, 2)
		time.Sleep(10 * time.Second)
		measure("after-restart", nil)
	}, testcluster.WithLinks(near, near), testcluster.WithHedging(), testcluster.WithStoreWrapper(likeS3))
}
