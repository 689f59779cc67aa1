package compat_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

func (s server) kafkaClient(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RequestRetries(1200), kgo.RetryTimeout(time.Minute), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, options...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func ask[R kmsg.Response](t *testing.T, to kmsg.Requestor, request kmsg.Request) R {
	t.Helper()
	response, err := to.Request(t.Context(), request)
	require.NoError(t, err)
	return response.(R)
}

func topicNamed(topics []compat.Topic, name string) *compat.Topic {
	return &topics[slices.IndexFunc(topics, func(x compat.Topic) bool { return x.Name == name })]
}

// useKafka requires the topics, groups and the producer of k. It adds a record to each partition
// and moves each group's offset, and notes that in k.
func useKafka(t *testing.T, s server, k compat.Kafka) {
	t.Helper()
	client := s.kafkaClient(t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for i := range k.Topics {
		topic := &k.Topics[i]
		require.Equal(t, topic.Settings, topicSettings(t, client, topic.Name), topic.Name)
		if topic.ID != [16]byte{} {
			require.Equal(t, topic.ID, topicID(t, client, topic.Name))
		}
		if topic.Mirrored {
			err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic.Name}).FirstErr()
			require.ErrorIs(t, err, kerr.InvalidRecord, "a copy refuses producers")
			continue
		}
		if topic.Name == "idempotent" {
			require.Zero(t, produceBatch(t, client, topic.Name, k.Batch), "the batch is known, and is not stored again")
			continue // a record that is much newer would make the producer expire
		}
		for p := range topic.Partitions {
			key := fmt.Append(nil, "new ", len(topic.Partitions[p])) // cleaning would remove a repeated key
			produce(t, client, topic, p, compat.Record{Millis: 1e12, Key: key, Value: []byte("produced by the current code")})
		}
	}
	requireRecords(t, s, k.Topics)
	for i := range k.Groups {
		g := &k.Groups[i]
		requireOffset(t, client, *g)
		// After a commit, the mirror would no longer move the group.
		if g.Member == "" && !topicNamed(k.Topics, g.Topic).Mirrored {
			g.Offset++
			commitOffset(t, client, *g)
		}
	}
}

// requireOffset requires that the group has its offset, and no other.
func requireOffset(t *testing.T, client *kgo.Client, g compat.Group) {
	t.Helper()
	got := ask[*kmsg.OffsetFetchResponse](t, client, &kmsg.OffsetFetchRequest{Group: g.Name})
	require.Len(t, got.Topics, 1, g.Name)
	require.Len(t, got.Topics[0].Partitions, 1, g.Name)
	p := got.Topics[0].Partitions[0]
	require.Equal(t, []any{g.Topic, int32(1), g.Offset, g.Metadata}, []any{got.Topics[0].Topic, p.Partition, p.Offset, *p.Metadata})
}

func topicID(t *testing.T, client *kgo.Client, topic string) [16]byte {
	t.Helper()
	got := ask[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).Topics[0]
	require.NoError(t, kerr.ErrorForCode(got.ErrorCode), topic)
	return got.TopicID
}

// requireMembers requires that the members go on in their generation.
func requireMembers(t *testing.T, s server, k compat.Kafka) {
	t.Helper()
	for _, g := range k.Groups {
		if g.Incremental {
			request := &kmsg.ConsumerGroupHeartbeatRequest{Group: g.Name, MemberID: g.Member, MemberEpoch: g.Generation, RebalanceTimeoutMillis: -1}
			require.Equal(t, g.Generation, heartbeat(t, s.kafkaClient(t), request))
		} else if g.Member != "" {
			beat := ask[*kmsg.HeartbeatResponse](t, s.kafkaClient(t), &kmsg.HeartbeatRequest{Group: g.Name, MemberID: g.Member, Generation: g.Generation})
			require.NoError(t, kerr.ErrorForCode(beat.ErrorCode))
		}
	}
}

// heartbeat returns the member's epoch. The client does not route this request itself.
func heartbeat(t *testing.T, client *kgo.Client, request *kmsg.ConsumerGroupHeartbeatRequest) int32 {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		coordinator := ask[*kmsg.FindCoordinatorResponse](t, client, &kmsg.FindCoordinatorRequest{CoordinatorKey: request.Group})
		response, err := request.RequestWith(t.Context(), client.Broker(int(coordinator.NodeID)))
		if err == nil {
			if err = kerr.ErrorForCode(response.ErrorCode); !kerr.IsRetriable(err) {
				require.NoError(t, err)
				return response.MemberEpoch
			}
		}
		require.True(t, time.Now().Before(deadline), "%v", err)
	}
}

func requireRecords(t *testing.T, s server, topics []compat.Topic) {
	t.Helper()
	want, got, missing := map[string][]compat.Record{}, map[string][]compat.Record{}, 0
	var names []string
	isolation := kgo.ReadUncommitted()
	for _, topic := range topics {
		if topic.Gaps {
			isolation = kgo.ReadCommitted()
		}
		names = append(names, topic.Name)
		for p, records := range topic.Partitions {
			want[fmt.Sprint(topic.Name, "/", p)] = records
			missing += len(records)
		}
	}
	client := s.kafkaClient(t, kgo.ConsumeTopics(names...), kgo.FetchIsolationLevel(isolation), kgo.FetchMaxWait(50*time.Millisecond))
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for missing > 0 {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		for _, r := range fetches.Records() {
			record := compat.Record{Offset: r.Offset, Millis: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value, Codec: r.Attrs.CompressionType()}
			for _, h := range r.Headers {
				record.Headers = append(record.Headers, compat.Header(h))
			}
			name := fmt.Sprint(r.Topic, "/", r.Partition)
			require.Less(t, len(got[name]), len(want[name]), "%s has a further record at %d", name, r.Offset)
			require.Equal(t, want[name][len(got[name])], record, name)
			got[name] = append(got[name], record)
			missing--
		}
	}
}

// produce sends the records to a partition, and notes them in the topic.
func produce(t *testing.T, client *kgo.Client, topic *compat.Topic, partition int, records ...compat.Record) {
	t.Helper()
	sent := make([]*kgo.Record, len(records))
	for i, r := range records {
		sent[i] = &kgo.Record{Topic: topic.Name, Partition: int32(partition), Key: r.Key, Value: r.Value, Timestamp: time.UnixMilli(r.Millis)}
		for _, h := range r.Headers {
			sent[i].Headers = append(sent[i].Headers, kgo.RecordHeader(h))
		}
	}
	require.NoError(t, client.ProduceSync(t.Context(), sent...).FirstErr())
	for i, r := range records {
		if before := topic.Partitions[partition]; len(before) > 0 {
			r.Offset = before[len(before)-1].Offset + 1
		}
		if topic.Gaps {
			r.Offset = max(r.Offset, sent[i].Offset)
		}
		require.Equal(t, r.Offset, sent[i].Offset)
		r.Codec = sent[i].Attrs.CompressionType()
		topic.Partitions[partition] = append(topic.Partitions[partition], r)
	}
}

// produceBatch sends an encoded batch to partition 0, and returns its offset.
func produceBatch(t *testing.T, client *kgo.Client, topic string, batch []byte) int64 {
	t.Helper()
	request := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		metadata := ask[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
		request.Topics[0].TopicID = metadata.Topics[0].TopicID // version 13 names a topic only by its id
		response, err := request.RequestWith(t.Context(), client.Broker(int(metadata.Topics[0].Partitions[0].Leader)))
		if err == nil {
			result := response.Topics[0].Partitions[0]
			if err = kerr.ErrorForCode(result.ErrorCode); !kerr.IsRetriable(err) {
				require.NoError(t, err)
				return result.BaseOffset
			}
		}
		require.True(t, time.Now().Before(deadline), "%v", err)
	}
}

func commitOffset(t *testing.T, client *kgo.Client, g compat.Group) {
	t.Helper()
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.Topics = g.Name, []kmsg.OffsetCommitRequestTopic{{Topic: g.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
		{Partition: 1, Offset: g.Offset, LeaderEpoch: -1, Metadata: &g.Metadata},
	}}}
	require.NoError(t, kerr.ErrorForCode(ask[*kmsg.OffsetCommitResponse](t, client, request).Topics[0].Partitions[0].ErrorCode))
}

func describeConfigs(t *testing.T, client *kgo.Client, kind kmsg.ConfigResourceType, name string) []kmsg.DescribeConfigsResponseResourceConfig {
	t.Helper()
	got := ask[*kmsg.DescribeConfigsResponse](t, client, &kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
	}).Resources[0]
	require.NoError(t, kerr.ErrorForCode(got.ErrorCode), name)
	return got.Configs
}

// topicSettings returns the settings that were set.
func topicSettings(t *testing.T, client *kgo.Client, topic string) map[string]string {
	t.Helper()
	set := map[string]string{}
	for _, c := range describeConfigs(t, client, kmsg.ConfigResourceTypeTopic, topic) {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			set[c.Name] = *c.Value
		}
	}
	return set
}

func createTopic(t *testing.T, client *kgo.Client, name string, partitions int, settings map[string]string) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: -1}
	for key, value := range settings {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	got := ask[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).Topics[0]
	require.NoError(t, kerr.ErrorForCode(got.ErrorCode), "%s with %v", name, settings)
}

// checkKafkaAPIs requires that the server offers each version of each API that the release offered.
func checkKafkaAPIs(t *testing.T, r compat.Release, s server) {
	t.Helper()
	var offered []string
	request := &kmsg.ApiVersionsRequest{ClientSoftwareName: "compat", ClientSoftwareVersion: "1"}
	for _, api := range ask[*kmsg.ApiVersionsResponse](t, s.kafkaClient(t), request).ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			offered = append(offered, fmt.Sprintf("%s %02d", kmsg.NameForKey(api.ApiKey), version))
		}
	}
	checkKept(t, r, "kafka_apis.txt", offered)
}

// checkKafkaSettings requires that each released setting is described with its type, and that a
// topic takes each with the value that the release described as its default.
func checkKafkaSettings(t *testing.T, r compat.Release, s server) {
	t.Helper()
	client := s.kafkaClient(t)
	createTopic(t, client, "defaults", 1, nil)
	var types, defaults []string
	for _, c := range describeConfigs(t, client, kmsg.ConfigResourceTypeTopic, "defaults") {
		types, defaults = append(types, fmt.Sprint("topic ", c.Name, " ", c.ConfigType)), append(defaults, c.Name+"="+*c.Value)
	}
	broker := ask[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{}).Brokers[0].NodeID
	for _, c := range describeConfigs(t, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker)) {
		types = append(types, fmt.Sprint("broker ", c.Name, " ", c.ConfigType))
	}
	checkKept(t, r, "kafka_settings.txt", types)
	for i, line := range released(t, r, "kafka_values.txt", func() []string { return defaults }) {
		key, value, _ := strings.Cut(line, "=")
		createTopic(t, client, fmt.Sprint("setting-", i), 1, map[string]string{key: value})
	}
}
