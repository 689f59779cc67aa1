package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func alterDefault(conn *kafkatest.Conn, op kmsg.IncrementalAlterConfigOp, key, value string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeBroker, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: &value}},
	}
	out := kafkatest.Ask[*kmsg.IncrementalAlterConfigsResponse](conn, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).Resources[0]
	return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
}

func TestTopicKeepsTheDefaultsOfItsCreation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const hour, inherited, own = "3600000", kmsg.ConfigSourceDynamicDefaultBrokerConfig, kmsg.ConfigSourceDynamicTopicConfig
		c := kafkatest.Start(t, 3, func(c *node.Config) { c.Kafka.AutoCreate = true })
		admin, conn := c.Conn(0), c.Conn(1)
		requireRetention := func(value string, source kmsg.ConfigSource, age time.Duration) {
			t.Helper()
			asked := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"retention.ms"}}
			got := kafkatest.Ask[*kmsg.DescribeConfigsResponse](conn, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{asked}}).Resources[0].Configs[0]
			require.Equal(t, []any{value, source, age}, []any{*got.Value, got.Source, logConfigOf(t, c).RetentionAge})
		}
		c.CreateTopic("old", 1)
		require.NoError(t, alterDefault(admin, opSet, "log.retention.ms", hour))
		c.CreateTopic("t", -1)
		requireRetention(hour, inherited, time.Hour)

		require.NoError(t, alterDefault(admin, opSet, "log.retention.ms", "1000"))
		require.NoError(t, alterDefault(admin, opSet, "num.partitions", "3"))
		require.Equal(t, map[string]string{"log.retention.ms": "1000", "num.partitions": "3"}, changed(conn, kmsg.ConfigResourceTypeBroker, ""))
		require.Equal(t, "1000", changed(conn, kmsg.ConfigResourceTypeBroker, "1")["log.retention.ms"])
		require.Empty(t, changed(conn, kmsg.ConfigResourceTypeTopic, "old"))
		require.EqualValues(t, 3, conn.CreateTopic("wide", -1).NumPartitions)
		auto := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}}
		require.Len(t, kafkatest.Ask[*kmsg.MetadataResponse](c.Conn(2), auto).Topics[0].Partitions, 3)
		require.Equal(t, map[string]string{"retention.ms": "1000"}, changed(conn, kmsg.ConfigResourceTypeTopic, "auto"))

		require.NoError(t, alter(conn, opDelete, "retention.ms", ""), "as MirrorMaker does")
		requireRetention(hour, inherited, time.Hour)
		require.NoError(t, replaceSettings(conn, map[string]string{"segment.ms": "5"}), "as Terraform does")
		requireRetention(hour, inherited, time.Hour)
		require.NoError(t, alter(conn, opSet, "retention.ms", hour))
		requireRetention(hour, own, time.Hour)
		require.NoError(t, alter(conn, opSet, "retention.ms", "-1"))
		requireRetention("-1", own, 0)
		require.NoError(t, alter(conn, opDelete, "retention.ms", ""))
		requireRetention(hour, inherited, time.Hour)

		require.NoError(t, openLog(t, c, "t").Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = 0 }))
		requireRetention("-1", own, 0)
		require.NoError(t, alter(conn, opSet, "segment.ms", "6"))
		requireRetention("-1", own, 0)
	})
}

func TestDefaultsThatAreRefused(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		require.NoError(t, alterDefault(root, opSet, "log.cleaner.max.compaction.lag.ms", "5"))
		for name, value := range map[string]string{"log.cleaner.min.compaction.lag.ms": "6", "log.retention.ms": "7d", "num.partitions": "0", "num.io.threads": "8"} {
			require.ErrorIs(t, alterDefault(root, opSet, name, value), kerr.InvalidConfig, name)
		}
		tenant := loginAs(t, c, "app", wpd.TokenConfig{Allow: []string{"admin:t"}})
		require.ErrorIs(t, alterDefault(tenant, opSet, "log.retention.ms", "1"), kerr.ClusterAuthorizationFailed)
		require.ErrorIs(t, alterDefault(tenant, opDelete, "log.cleaner.max.compaction.lag.ms", ""), kerr.ClusterAuthorizationFailed)
		require.NoError(t, alterDefault(tenant, opDelete, "leader.replication.throttled.rate", ""))
		require.Equal(t, map[string]string{"log.cleaner.max.compaction.lag.ms": "5"}, changed(tenant, kmsg.ConfigResourceTypeBroker, ""))
	}, testcluster.WithSecurity())
}

func TestQuotaNamesTheDefaultPartitions(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		require.NoError(t, alterDefault(root, opSet, "num.partitions", "3"))
		tenant := loginAs(t, c, "app", wpd.TokenConfig{Allow: []string{"create:wide"}, LogsMax: 2})
		out := tenant.CreateTopic("wide", -1)
		require.ErrorContains(t, kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage), "defaults for new topics have num.partitions=3")
	}, testcluster.WithSecurity())
}
