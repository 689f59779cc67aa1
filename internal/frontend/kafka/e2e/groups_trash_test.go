package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (w *world) deleteTopic(name string) {
	w.Helper()
	conn := w.Conn(w.Up()[0])
	defer conn.Close()
	deleted := kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{name}})
	require.Zero(w, deleted.Topics[0].ErrorCode)
}

// trashAt talks to one node.
func (w *world) trashAt(i int) logservice.Trash {
	c := client.Config{Addrs: []string{w.Node(i).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial, Token: w.Token}
	if w.TLS != nil {
		c.TLS = func() *tls.Config { return w.TLS.Clone() }
	}
	return w.dialTrash(c)
}

func (w *world) dialTrash(c client.Config) logservice.Trash {
	s, err := client.Dial(w.Context(), c)
	require.NoError(w, err)
	w.Cleanup(func() { require.NoError(w, s.Close()) })
	return s
}

// undo restores an item through a node that is not the coordinator of "g", if there is one.
func (w *world) undo(name, as string) api.TrashRestored {
	w.Helper()
	at := w.Up()[0]
	if at == w.coordinator("g") {
		at = w.Up()[len(w.Up())-1]
	}
	restored, err := w.trashAt(at).RestoreTrash(w.Context(), api.TrashRestore{Name: name, As: as})
	require.NoError(w, err)
	return restored
}

// snapshotShard commits to another topic until the member's shard has a new snapshot.
func (m *member) snapshotShard(topic string) {
	m.w.Helper()
	for offset := range int64(40) {
		require.NoError(m.w, m.send(m.commitRequest(topic, "", offset)))
	}
}

func TestOffsetsComeBackWithTheirTopic(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		w.produce(10)
		g, other := w.member("g"), w.member("other")
		require.NoError(w, errors.Join(g.send(g.commitRequest("t", "note", 7, 0)), other.commit(25)))
		w.deleteTopic("t")
		require.Empty(w, g.committed())
		require.Empty(w, w.show(w.admin(0), "g").Topics)
		require.NoError(w, other.delete())

		w.CreateTopic("t", 2)
		require.Empty(w, g.committed(), "a new topic of the name starts without offsets")
		g.snapshotShard("t")
		w.Kill(w.coordinator("g"))

		restored := w.undo("t", "old")
		require.Equal(w, 2, restored.Groups)
		require.Len(w, restored.Warnings, 1)
		require.Contains(w, restored.Warnings[0], "1 group were beyond the end")
		require.Equal(w, map[string]int64{"t/0": 39, "old/0": 7, "old/1": 0}, w.member("g").committed())
		require.Equal(w, "note", string(w.show(w.admin(w.Up()[0]), "g").Topics[0].Partitions[0].Metadata))
		require.Equal(w, map[string]int64{"old/0": 10}, w.member("other").committed())
	}, testcluster.WithSecurity())
}

func TestOnlyAnUndoneDeletionKeepsTheTopicsID(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		describe := func(topic kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
			return kafkatest.Ask[*kmsg.MetadataResponse](w.Conn(0), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{topic}}).Topics[0]
		}
		idOf := func(name string) [16]byte { return describe(kmsg.MetadataRequestTopic{Topic: &name}).TopicID }
		first := kmsg.MetadataRequestTopic{TopicID: idOf("t")}
		for range 2 {
			w.deleteTopic("t")
			require.Equal(w, kerr.UnknownTopicID.Code, describe(first).ErrorCode)
			w.undo("t", "")
			w.pass(time.Second)
			require.Equal(w, first.TopicID, idOf("t"))
			require.Equal(w, new("t"), describe(first).Topic)
		}
		w.deleteTopic("t")
		w.undo("t", "u")
		require.NotEqual(w, first.TopicID, idOf("u"))
		require.Equal(w, kerr.UnknownTopicID.Code, describe(first).ErrorCode)
	})
}

func TestOffsetsInTheTrashOutlastTheirGroup(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(10)
		require.NoError(w, w.member("g").commit(7))
		w.deleteTopic("t")
		w.pass(time.Hour)
		w.Await("the expiry of the group", func() bool {
			time.Sleep(time.Minute)
			return len(w.listed()) == 0
		})
		w.pass(time.Hour)
		require.Equal(w, 1, w.undo("t", "").Groups)
		require.Equal(w, map[string]int64{"t/0": 7}, w.member("g").committed())
	})
}

func TestAnItemHasTheOffsetsOfItsTime(t *testing.T) {
	inWorld(t, 2, nil, func(w *world) {
		w.produce(10)
		g := w.member("g")
		partition, err := w.Client().Log(w.Context(), "t~0")
		require.NoError(w, err)
		for _, offset := range []int64{2, 5} {
			require.NoError(w, g.commit(offset))
			require.NoError(w, w.Client().Service().Trim(w.Context(), logservice.Trim{Log: partition.ID(), Before: wpd.LSN(offset + 3), Keep: true}))
		}
		late := w.member(inShardOf("g"))
		require.NoError(w, errors.Join(g.commit(10), late.commit(9)))

		require.Equal(w, 1, w.undo("t~0", "second").Groups)
		require.Equal(w, 1, w.undo("t~0", "first").Groups)
		require.Equal(w, map[string]int64{"t/0": 10, "first/0": 2, "second/0": 5}, g.committed())
		require.Equal(w, map[string]int64{"t/0": 9}, late.committed())

		w.deleteTopic("t")
		restored := w.undo("t", "a..b") // the topic of that name is the log a/b
		require.Zero(w, restored.Groups)
		require.Contains(w, restored.Warnings[0], "2 groups are not restored: no Kafka topic has the new name")
		require.Len(w, g.committed(), 2)
	})
}

// inShardOf returns another name of a group's shard.
func inShardOf(group string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(group, i); shardLog(name) == shardLog(group) {
			return name
		}
	}
}

func TestAnInterruptedRestoreHasItsOffsets(t *testing.T) {
	t.Parallel()
	faults := blobtest.NewFaults(blobtest.NewMem())
	inWorld(t, 3, nil, func(w *world) {
		w.produce(10)
		g, deleted := w.member("g"), w.member("deleted")
		require.NoError(w, errors.Join(g.commit(7, 0), deleted.commit(3)))
		w.deleteTopic("t")
		checkpoints := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "checkpoints/", Before: blobtest.ErrFault})
		_, err := w.trashAt(0).RestoreTrash(w.Context(), api.TrashRestore{Name: "t"})
		require.ErrorIs(w, err, api.ErrUncertain)
		checkpoints.Remove()

		require.Equal(w, map[string]int64{"t/0": 7, "t/1": 0}, g.committed())
		require.NoError(w, errors.Join(g.commit(9), deleted.delete()))
		w.Kill(w.coordinator("g"))
		require.Equal(w, 2, w.undo("t", "").Groups)
		require.Equal(w, map[string]int64{"t/0": 9, "t/1": 0}, w.member("g").committed())
		require.Empty(w, w.member("deleted").committed())
	}, testcluster.WithStore(faults))
}

func TestOffsetsOfATransactionThatOutlastsADeletion(t *testing.T) {
	for name, commitFirst := range map[string]bool{"commit, then restore": true, "restore, then commit": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, nil, func(w *world) {
				w.produce(10)
				g := w.member("g")
				require.NoError(w, g.commit(3))
				p := &kafkatest.TxnRequests{ID: "x", Topic: "t"}
				do := func(req kmsg.Request) {
					resp, err := g.Do(req)
					require.NoError(w, err)
					require.NoError(w, p.Take(resp))
				}
				kafkatest.Ask[*kmsg.FindCoordinatorResponse](g.Conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: p.ID})
				do(p.Init(time.Minute))
				do(p.AddGroup("g"))
				do(p.Offset("g", 0, 8))
				w.deleteTopic("t")
				if commitFirst {
					do(p.End(true))
					require.Empty(w, g.committed())
				}
				w.undo("t", "")
				if !commitFirst {
					require.Equal(w, map[string]int64{"t/0": 3}, g.committed())
					do(p.End(true))
				}
				require.Equal(w, map[string]int64{"t/0": 8}, g.committed())
			})
		})
	}
}

func TestTheTrashTakesNoneOfAGroupsRoom(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, nil, func(w *world) {
		const partitions = 480 // with their metadata, nearly all that a group may have
		g := w.member("g")
		fill := func(topic string) error {
			w.CreateTopic(topic, partitions)
			return g.send(g.commitRequest(topic, strings.Repeat("m", 4096), make([]int64, partitions)...))
		}
		for _, topic := range []string{"a", "b", "c", "d", "e"} {
			require.NoError(w, fill(topic))
			w.deleteTopic(topic)
			time.Sleep(time.Second)
		}
		oldest := w.undo("a", "")
		require.Zero(w, oldest.Groups)
		require.Contains(w, oldest.Warnings[0], "come back without their positions")
		require.Equal(w, 1, w.undo("b", "").Groups)
		require.Len(w, g.committed(), partitions)
		require.Contains(w, w.undo("c", "").Warnings[0], "1 group are not restored: a limit")
		require.Equal(w, kerr.InvalidCommitOffsetSize, fill("f"), "the group is at its limit")
	})
}

// The backup has a partition's first ten records, and a commit that came after ten more. The recovered partition
// gets other records at those offsets, and is deleted before the group's shard is loaded.
func TestRecoverySetsOffsetsInTheTrashBack(t *testing.T) {
	inWorld(t, 2, nil, func(w *world) {
		w.produce(10)
		w.move(1, "t~0")
		g := w.member("g")
		w.move(0, shardLog("g"))
		w.follow(g)
		w.CreateTopic("u", 1)
		require.NoError(w, g.send(g.commitRequest("u", "", 0)))
		w.deleteTopic("u")
		var snapshot bytes.Buffer
		require.NoError(w, w.Node(0).Node().SaveSnapshot(w.Context(), &snapshot))
		live := w.Store.(*blobtest.Mem)
		source, target := live.Clone(), blobtest.NewMem()
		w.produce(10)
		require.NoError(w, g.commit(20))
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
			l, _ := s.LogByName(shardLog("g"))
			x, _ := l.Last()
			for _, key := range live.Keys(fragment.ChainPrefix(x.Epoch)) {
				data, _ := live.Object(key)
				source.Put(key, data)
			}
		})
		_, err := backup.Run(w.Context(), backup.Config{
			Moment: withoutMoment(func(_ context.Context, to io.Writer) error { _, err := to.Write(snapshot.Bytes()); return err }),
			Source: blobstore.New(source, blobstore.Options{}), Target: blobstore.New(target, blobstore.Options{}), Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(w, err)
		w.Kill(w.All()...)

		_, logs, config := w.recoveredAt(target)
		log, err := logs.Log(w.Context(), "t~0")
		require.NoError(w, err)
		writer, err := log.Writer(w.Context())
		require.NoError(w, err)
		_, err = writer.AppendBatch(w.Context(), make([]wpd.Entry, 30))
		require.NoError(w, errors.Join(err, writer.Close()))
		admin, err := client.DialAdmin(w.Context(), config)
		require.NoError(w, err)
		require.NoError(w, errors.Join(admin.DeleteTopic(w.Context(), "t", 0), admin.Close()))
		for _, name := range []string{"t", "u"} {
			_, err = w.dialTrash(config).RestoreTrash(w.Context(), api.TrashRestore{Name: name})
			require.NoError(w, err)
		}
		require.Equal(w, []string{"t/0 at 10 lag 30", "u/0 at 0 lag 0"}, progress(w.show(w.dial(config), "g")))
	})
}

// It runs in real time, because the client's locks would stop a bubble's clock.
func TestRunningClientsGoOnAfterARestore(t *testing.T) {
	t.Parallel()
	w := &world{t, kafkatest.Start(t, 1, func(c *node.Config) { c.Kafka.GroupHeartbeat = 100 * time.Millisecond })}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w.CreateTopic("t", 1)
	producer := w.Kafka(kgo.DefaultProduceTopic("t"))
	common := []kgo.Opt{
		kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(50 * time.Millisecond), kgo.MetadataMaxAge(100 * time.Millisecond),
		kgo.HeartbeatInterval(100 * time.Millisecond), kgo.ConsiderMissingTopicDeletedAfter(100 * time.Millisecond),
	}
	consumers := map[string]*kgo.Client{
		"classic":  w.Kafka(append(slices.Clone(common), kgo.ConsumerGroup("classic"))...),
		"consumer": w.Kafka(append(slices.Clone(common), kgo.ConsumerGroup("consumer"), kgo.ServerSideBalancer())...),
	}
	produceAndRead := func(from, to int64) {
		for range to - from {
			require.NoError(w, producer.ProduceSync(ctx, &kgo.Record{}).FirstErr())
		}
		for name, c := range consumers {
			for next := from; next < to; {
				for _, r := range c.PollFetches(ctx).Records() {
					require.Equal(w, next, r.Offset, name)
					next++
				}
				require.NoError(w, ctx.Err(), name)
			}
			require.NoError(w, c.CommitUncommittedOffsets(ctx), name)
			require.Equal(w, name, w.show(w.admin(0), name).Type)
		}
	}
	produceAndRead(0, 10)
	w.deleteTopic("t")
	w.Await("the revocation", func() bool {
		return len(w.member("consumer").describeIncremental().Members[0].Assignment.TopicPartitions) == 0
	})
	require.Equal(w, 2, w.undo("t", "").Groups)
	produceAndRead(10, 15)
	w.deleteTopic("t")
	w.undo("t", "")
	produceAndRead(15, 20)
}

func TestUndoOfAThousandPartitionsOnProfile(t *testing.T) {
	testenv.FullOnly(t, "it only measures")
	const partitions, cursors = 1000, 50
	inWorld(t, 3, func(c *node.Config) { c.GC.Interval = -1 }, func(w *world) {
		w.CreateTopic("large", partitions)
		for _, name := range []string{"g", "g1", "g2", "g3", "g4"} {
			m := w.member(name)
			require.NoError(w, m.send(m.commitRequest("large", "", make([]int64, partitions)...)))
		}
		for p := range cursors {
			log, err := w.Client().Log(w.Context(), fsm.PartitionName("large", p))
			require.NoError(w, err)
			_, err = log.SetCursor(w.Context(), "c", wpd.Earliest)
			require.NoError(w, err)
			_, err = log.HoldCursor(w.Context(), "c", true)
			require.NoError(w, err)
			info, err := log.Info(w.Context())
			require.NoError(w, err)
			require.NoError(w, log.Release(w.Context(), info.Holds[0].Name)) // it would prevent the deletion
		}
		w.deleteTopic("large")
		began := time.Now()
		restored := w.undo("large", "")
		w.Logf("the restore takes %v", time.Since(began))
		require.Equal(w, 5, restored.Groups)
		require.Equal(w, cursors, restored.Cursors)
		require.Len(w, w.member("g").committed(), partitions)
	}, testcluster.WithHedging(), testcluster.WithStore(blobtest.LikeS3(blobtest.NewMem(), 1)))
}
