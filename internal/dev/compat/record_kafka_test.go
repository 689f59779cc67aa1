package compat_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

func (r *recorder) topic(name string) *compat.Topic {
	return topicNamed(r.acknowledged.Topics, name)
}

func (r *recorder) addTopic(client *kgo.Client, name string, partitions int, settings map[string]string) *compat.Topic {
	createTopic(r.t, client, name, partitions, settings)
	r.acknowledged.Topics = append(r.acknowledged.Topics, compat.Topic{Name: name, Settings: settings, Partitions: make([][]compat.Record, partitions)})
	return r.topic(name)
}

func (r *recorder) createTopics() {
	client := r.kafkaClient(r.t)
	defer client.Close()
	create := func(name string, partitions int, settings map[string]string) {
		r.addTopic(client, name, partitions, settings)
	}
	createTopic(r.t, client, "codecs", 3, nil)
	r.wpd(r.t, "topic", "delete", "codecs", "--yes")
	create("codecs", 2, map[string]string{"max.message.bytes": "2097152", "retention.ms": fmt.Sprint(century.Milliseconds())})
	create("compacted", 2, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": fmt.Sprint(century.Milliseconds()), "min.cleanable.dirty.ratio": "0.01"})
	create("encrypted", 2, map[string]string{"wpd.encrypt": "true"})
	create("grown", 1, map[string]string{"wpd.durability": "journal"})
	create("idempotent", 1, map[string]string{})
	create("payments", 2, map[string]string{})
	r.topic("payments").Gaps = true

	// So many settings are stored under short keys.
	all := map[string]string{}
	for _, c := range describeConfigs(r.t, client, kmsg.ConfigResourceTypeTopic, "idempotent") {
		all[c.Name] = *c.Value
	}
	create("large", 1, all)
	r.topic("large").Settings = topicSettings(r.t, client, "large")
	large := []byte(strings.Repeat("large ", 4000))
	produce(r.t, client, r.topic("large"), 0, compat.Record{Millis: 1e12, Key: large, Headers: []compat.Header{{Key: "large", Value: large}}})

	// A producer does not learn the append time, so this topic is noted as a log.
	r.create("stamped", wpd.LogConfig{})
	r.wpd(r.t, "topic", "set", "stamped", "--config=message.timestamp.type=LogAppendTime")
	time.Sleep(time.Second) // nothing tells when the setting has reached the other nodes
	require.NoError(r.t, client.ProduceSync(r.t.Context(), &kgo.Record{Topic: "stamped", Value: []byte("stamped")}).FirstErr())
	stamped := r.note("stamped")
	for e, err := range r.log("stamped").Read(r.t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(r.t, err)
		require.Empty(r.t, e.Headers, "the record has its producer's time")
		stamped.Entries = append(stamped.Entries, wpd.Entry{LSN: 1, Time: e.Time.UTC(), Data: []byte("stamped")})
	}

	id := ask[*kmsg.InitProducerIDResponse](r.t, client, kmsg.NewPtrInitProducerIDRequest())
	require.NoError(r.t, kerr.ErrorForCode(id.ErrorCode))
	record := kmsg.Record{Value: []byte("once")}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{Magic: 2, FirstTimestamp: 1e12, MaxTimestamp: 1e12, ProducerID: id.ProducerID, ProducerEpoch: id.ProducerEpoch, NumRecords: 1, Records: record.AppendTo(nil)}
	b := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	require.Zero(r.t, produceBatch(r.t, client, "idempotent", b))
	r.acknowledged.Batch, r.topic("idempotent").Partitions[0] = b, []compat.Record{{Millis: 1e12, Value: record.Value}}
}

// produceToAll sends a batch in each codec to all partitions of three topics. Keys repeat, and timestamps go back.
func (r *recorder) produceToAll() {
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(codec))
		for _, name := range []string{"codecs", "encrypted", "grown"} {
			topic := r.topic(name)
			for p := range topic.Partitions {
				n := len(topic.Partitions[p])
				records := []compat.Record{
					{Millis: 1e12 + int64(n), Key: []byte("a"), Value: []byte(strings.Repeat(fmt.Sprint(name, n), 50)),
						Headers: []compat.Header{{Key: "type", Value: []byte{0xff}}, {Key: "kafka.key", Value: []byte{}}, {Key: "null"}}},
					{Millis: 1e12 - int64(n), Value: []byte{}},
					{Millis: 1e12, Key: []byte("b")},
				}
				produce(r.t, client, topic, p, records...)
			}
		}
		client.Close()
	}
}

func (r *recorder) commitOffset(group, topic string, offset int64) {
	client := r.kafkaClient(r.t)
	defer client.Close()
	g := compat.Group{Name: group, Topic: topic, Offset: offset, Metadata: "metadata of " + group}
	commitOffset(r.t, client, g)
	r.acknowledged.Groups = append(r.acknowledged.Groups, g)
}

// finishTopics grows and trims a topic, and starts a group whose member does not leave.
func (r *recorder) finishTopics() {
	r.wpd(r.t, "topic", "set", "grown", "--partitions=2")
	grown := r.topic("grown")
	grown.Partitions = append(grown.Partitions, nil) // it is never written

	const first = 4 // within a batch
	require.NoError(r.t, r.log("codecs~0").Trim(r.t.Context(), first+1))
	r.topic("codecs").Partitions[0] = r.topic("codecs").Partitions[0][first:]

	r.commitOffset("live", "encrypted", 3)
	client, g := r.kafkaClient(r.t), &r.acknowledged.Groups[len(r.acknowledged.Groups)-1]
	defer client.Close()
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{g.Topic}}
	join := &kmsg.JoinGroupRequest{Group: g.Name, SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: 60_000, InstanceID: new("static"),
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
	joined := ask[*kmsg.JoinGroupResponse](r.t, client, join)
	require.NoError(r.t, kerr.ErrorForCode(joined.ErrorCode))
	g.Member, g.Generation = joined.MemberID, joined.Generation
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: g.Topic, Partitions: []int32{0, 1}}}}
	synced := ask[*kmsg.SyncGroupResponse](r.t, client, &kmsg.SyncGroupRequest{Group: g.Name, Generation: g.Generation, MemberID: g.Member, InstanceID: join.InstanceID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: g.Member, MemberAssignment: assignment.AppendTo(nil)}}})
	require.NoError(r.t, kerr.ErrorForCode(synced.ErrorCode))
}

// joinIncremental starts a group of KIP-848 whose member does not leave.
func (r *recorder) joinIncremental() {
	r.commitOffset("incremental", "codecs", 1)
	g := &r.acknowledged.Groups[len(r.acknowledged.Groups)-1]
	g.Member = "member-1"
	g.Incremental = true
	client := r.kafkaClient(r.t)
	defer client.Close()
	beat := func(member string, epoch int32) int32 {
		return heartbeat(r.t, client, &kmsg.ConsumerGroupHeartbeatRequest{
			Group: g.Name, MemberID: member, MemberEpoch: epoch, RackID: new("a"), RebalanceTimeoutMillis: 1_800_000,
			SubscribedTopicNames: []string{g.Topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		})
	}
	joined := beat(g.Member, 0)
	// A member that comes and goes is stored in partial generations.
	beat("member-2", 0)
	beat("member-2", -1)
	g.Generation = beat(g.Member, joined)
}
