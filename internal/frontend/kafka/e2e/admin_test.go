package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func metadata(conn *kafkatest.Conn, names ...string) *kmsg.MetadataResponse {
	req := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return kafkatest.Ask[*kmsg.MetadataResponse](conn, req)
}

func topicNames(conn *kafkatest.Conn) (names []string) {
	for _, t := range metadata(conn).Topics {
		names = append(names, *t.Topic)
	}
	return names
}

func alter(conn *kafkatest.Conn, op kmsg.IncrementalAlterConfigOp, key, value string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: &value}},
	}
	out := kafkatest.Ask[*kmsg.IncrementalAlterConfigsResponse](conn, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).Resources[0]
	return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
}

// changed returns the settings that are not defaults.
func changed(conn *kafkatest.Conn, kind kmsg.ConfigResourceType, name string) map[string]string {
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}}
	all := make(map[string]string)
	for _, c := range kafkatest.Ask[*kmsg.DescribeConfigsResponse](conn, req).Resources[0].Configs {
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			all[c.Name] = *c.Value
		}
	}
	return all
}

func TestTopicLifecycle(t *testing.T) {
	onOneNode(t, 2, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for want, out := range map[*kerr.Error]kmsg.CreateTopicsResponseTopic{
			kerr.TopicAlreadyExists:    conn.CreateTopic("t", 1),
			kerr.InvalidTopicException: conn.CreateTopic("a b", 1),
			kerr.InvalidPartitions:     conn.CreateTopic("u", 1025),
			kerr.InvalidConfig:         conn.CreateTopic("u", 1, "wpd.zone", strings.Repeat("z", 65)),
		} {
			require.ErrorIs(t, kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage), want)
		}
		_, err := c.Client().Create(t.Context(), "app/events", wpd.LogConfig{})
		require.NoError(t, err)
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, metadata(conn, "u").Topics[0].ErrorCode, "automatic creation is off")
		require.Equal(t, []string{"app..events", "t"}, topicNames(conn))

		grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}}}
		for _, want := range []int16{0, kerr.InvalidPartitions.Code} {
			require.Equal(t, want, kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode)
		}
		m := metadata(conn, "t", "t")
		require.Len(t, m.Topics, 1)
		require.Equal(t, kmsg.MetadataResponseBroker{NodeID: m.ControllerID, Host: "n1", Port: 9092}, m.Brokers[0])
		require.Equal(t, m.ControllerID, m.Topics[0].Partitions[2].Leader)

		byID := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: m.Topics[0].TopicID}}}
		produce(t, conn, 0, batchOf("old"))
		waiting, fetch := c.Conn(0), kafkatest.FetchRequest("t", 0, 1)
		fetch.MaxWaitMillis = 60_000
		require.NoError(t, waiting.Send(fetch))
		time.Sleep(time.Second)
		require.Zero(t, kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, byID).Topics[0].ErrorCode)
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, kafkatest.Ask[*kmsg.FetchResponse](waiting, nil).Topics[0].Partitions[0].ErrorCode)
		c.CreateTopic("t", -1)
		require.Equal(t, kerr.UnknownTopicID.Code, kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, byID).Topics[0].ErrorCode)
		require.Empty(t, valuesOf(t, conn.Fetch("t", 0, 0)))

		_, err = openLog(t, c, "t").Hold(t.Context(), "audit", 1)
		require.NoError(t, err)
		produce(t, conn, 0, batchOf("new"))
		require.Equal(t, kerr.PolicyViolation.Code, deleteRecords(conn, 1).ErrorCode)
	})
}

func TestTopicSettings(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		const set, topic = kmsg.IncrementalAlterConfigOpSet, kmsg.ConfigResourceTypeTopic
		log := openLog(t, c, "t")
		config := func() wpd.LogConfig {
			info, err := log.Info(t.Context())
			require.NoError(t, err)
			return info.Config
		}
		want := map[string]string{
			"retention.ms": "3600000", "retention.bytes": "1000000", "max.message.bytes": "2000", "wpd.durability": "journal", "wpd.zone": "a",
			"message.timestamp.type": "LogAppendTime", "segment.bytes": "50000000",
		}
		for key, value := range want {
			require.NoError(t, alter(conn, set, key, value))
		}
		require.Equal(t, want, changed(conn, topic, "t"))
		all := wpd.LogConfig{RetentionAge: time.Hour, RetentionBytes: 1e6, EntryBytesMax: 2000, Durability: wpd.DurabilityJournal, Zone: "a"}
		require.Equal(t, all, config())
		for key, value := range map[string]string{"retention.ms": "1h", "max.message.bytes": "-1", "cleanup.policy": "delete,", "retension.ms": "1", "wpd.durability": "disk"} {
			err := alter(conn, set, key, value)
			require.ErrorIs(t, err, kerr.InvalidConfig)
			require.ErrorContains(t, err, key)
		}

		require.NoError(t, alter(conn, set, "max.message.bytes", "10485760"))
		require.Equal(t, "10485760", changed(conn, topic, "t")["max.message.bytes"])
		require.NoError(t, alter(conn, set, "max.message.bytes", "2000"))

		require.NoError(t, alter(conn, set, "cleanup.policy", "compact"))
		require.Zero(t, config().RetentionAge, "compact alone trims nothing")
		require.Zero(t, config().RetentionBytes)
		require.Equal(t, "3600000", changed(conn, topic, "t")["retention.ms"])
		_, err := conn.Produce("t", 0, batchOf("no key"))
		require.ErrorIs(t, err, kerr.InvalidRecord)
		stored := kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", 0, recordtest.Encode(0, recordtest.Record{Key: []byte("k"), Time: 5})))
		require.Equal(t, stored.Topics[0].Partitions[0].LogAppendTime, recordsOf(t, conn.Fetch("t", 0, 0))[0].Time)
		require.NoError(t, alter(conn, kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy", "delete"))
		all.Compaction.Enabled = true
		require.Equal(t, all, config())

		replace := &kmsg.AlterConfigsRequest{ValidateOnly: true, Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: topic, ResourceName: "t"}}}
		require.Zero(t, kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, replace).Resources[0].ErrorCode)
		require.Equal(t, all, config())
		replace.ValidateOnly = false
		require.Zero(t, kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, replace).Resources[0].ErrorCode)
		require.Equal(t, wpd.LogConfig{EntryBytesMax: 1 << 20}, config())
		require.Empty(t, changed(conn, topic, "t"))
		require.Equal(t, "1", changed(conn, kmsg.ConfigResourceTypeBroker, "1")["default.replication.factor"])
		require.Equal(t, "10080", changed(conn, kmsg.ConfigResourceTypeBroker, "1")["offsets.retention.minutes"])
		require.Equal(t, "45000", changed(conn, kmsg.ConfigResourceTypeGroupConfig, "g")["consumer.session.timeout.ms"])
	})
}

func TestAmbiguousNameChangesNothing(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.Kafka.AutoCreate = true }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for _, name := range []string{"p..q", "l/m", "l..m"} {
			_, err := c.Client().Create(t.Context(), name, wpd.LogConfig{})
			require.NoError(t, err)
		}
		_, err := conn.Produce("l..m", 0, batchOf("kept"))
		require.NoError(t, err)
		remove := func() int16 {
			return kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"l..m"}}).Topics[0].ErrorCode
		}
		trim := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "l..m", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}}
		grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "l..m", Count: 2}}}
		set := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "l..m"}}}
		for call, code := range map[string]int16{
			"delete":     remove(),
			"trim":       kafkatest.Ask[*kmsg.DeleteRecordsResponse](conn, trim).Topics[0].Partitions[0].ErrorCode,
			"grow":       kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode,
			"configure":  kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, set).Resources[0].ErrorCode,
			"create":     conn.CreateTopic("p..q", 1).ErrorCode,
			"autocreate": metadata(conn, "p..q").Topics[0].ErrorCode,
		} {
			require.Equal(t, kerr.InvalidTopicException.Code, code, call)
		}
		require.Equal(t, []string{"l..m", "t"}, topicNames(conn))
		require.Equal(t, []string{"kept"}, valuesOf(t, conn.Fetch("l..m", 0, 0)))
		require.NoError(t, c.Client().Delete(t.Context(), "l..m"))
		require.Zero(t, remove())

		for _, name := range []string{"x./y", "x/.y"} {
			_, err := c.Client().Create(t.Context(), name, wpd.LogConfig{})
			require.NoError(t, err)
		}
		deleted := kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"x...y"}})
		require.Equal(t, kerr.InvalidTopicException.Code, deleted.Topics[0].ErrorCode)
		require.Equal(t, []string{"t", "x...y"}, topicNames(conn))
	})
}
