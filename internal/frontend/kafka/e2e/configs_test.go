package e2e

import (
	"maps"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	opSet    = kmsg.IncrementalAlterConfigOpSet
	opDelete = kmsg.IncrementalAlterConfigOpDelete
)

// kafkaSettings returns every setting of a topic in Kafka 4.1, each with a long value.
func kafkaSettings() map[string]string {
	all := map[string]string{
		"cleanup.policy": "delete,compact", "compression.type": "uncompressed", "message.timestamp.type": "LogAppendTime",
		"compression.gzip.level": "9", "compression.lz4.level": "17", "compression.zstd.level": "-131072", "min.cleanable.dirty.ratio": "0.010",
		"leader.replication.throttled.replicas": "1:2,0:1", "follower.replication.throttled.replicas": "*",
	}
	for value, names := range map[string]string{
		"false":      "preallocate remote.log.copy.disable remote.log.delete.on.disable remote.storage.enable unclean.leader.election.enable",
		"2147483647": "index.interval.bytes internal.segment.bytes max.message.bytes min.insync.replicas segment.bytes segment.index.bytes",
		"9223372036854775806": `delete.retention.ms file.delete.delay.ms flush.messages flush.ms local.retention.bytes local.retention.ms max.compaction.lag.ms
			message.timestamp.after.max.ms message.timestamp.before.max.ms min.compaction.lag.ms retention.bytes retention.ms segment.jitter.ms segment.ms`,
	} {
		for name := range strings.FieldsSeq(names) {
			all[name] = value
		}
	}
	return all
}

// described returns all settings of the topic t, set or not.
func described(conn *kafkatest.Conn) map[string]string {
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}}
	all := make(map[string]string)
	for _, c := range kafkatest.Ask[*kmsg.DescribeConfigsResponse](conn, req).Resources[0].Configs {
		all[c.Name] = *c.Value
	}
	return all
}

func setSettings(conn *kafkatest.Conn) map[string]string {
	return changed(conn, kmsg.ConfigResourceTypeTopic, "t")
}

func replaceSettings(conn *kafkatest.Conn, settings map[string]string) error {
	resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
	for name, value := range settings {
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	out := kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}}).Resources[0]
	return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
}

func logConfigOf(t *testing.T, c *kafkatest.Cluster) wpd.LogConfig {
	info, err := openLog(t, c, "t").Info(t.Context())
	require.NoError(t, err)
	return info.Config
}

func TestEverySettingIsSetDescribedAndUnset(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		all, before := described(conn), logConfigOf(t, c)
		all["segment.ms"] = "1000"
		require.NoError(t, replaceSettings(conn, all))
		require.Equal(t, all, setSettings(conn), "a default that was set is described as set")
		require.Equal(t, before, logConfigOf(t, c))

		maps.Copy(all, kafkaSettings())
		require.NoError(t, replaceSettings(conn, all))
		produce(t, conn, 0, recordtest.Encode(0, recordtest.Record{Key: []byte("k")})) // the bucket gets the settings too
		for name := range all {
			require.Equal(t, all, setSettings(conn))
			require.NoError(t, alter(conn, opDelete, name, ""))
			delete(all, name)
		}
		require.Equal(t, before, logConfigOf(t, c))
		require.NoError(t, alter(conn, opDelete, "another.vendors.setting", ""))

		for _, pair := range [][2]string{{"max.message.bytes", "0"}, {"retention.bytes", "0"}, {"retention.bytes", "-2"}, {"retention.ms", "0"}, {"retention.ms", "-1"}} {
			require.NoError(t, alter(conn, opSet, pair[0], pair[1]))
			require.Equal(t, pair[1], setSettings(conn)[pair[0]])
		}
		require.NoError(t, openLog(t, c, "t").Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = time.Hour }))
		require.Equal(t, "3600000", setSettings(conn)["retention.ms"], "the log's field has replaced the text")

		for _, refused := range []map[string]string{
			{"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"},
			{"min.insync.replicas": "3", "wpd.durability": "journal"},
			{"leader.replication.throttled.replicas": "0:1,*"},
			{"wpd.replication.factor": "2"},
		} {
			require.ErrorIs(t, replaceSettings(conn, refused), kerr.InvalidConfig, refused)
		}
	})
}

func TestTimestampLimits(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		const hour, gzip = 3_600_000, 1
		now, limit := time.Now().UnixMilli(), strconv.Itoa(hour)
		var all []recordtest.Record
		for _, at := range []int64{now, now - 2*hour, now + 2*hour, -1, now + hour, now - hour/2} {
			all = append(all, recordtest.Record{Time: at})
		}
		for _, x := range []struct {
			settings map[string]string
			blamed   []int32
		}{
			{map[string]string{"message.timestamp.after.max.ms": limit}, []int32{2}},
			{map[string]string{"message.timestamp.before.max.ms": limit}, []int32{1}},
			{map[string]string{"message.timestamp.difference.max.ms": limit}, []int32{1, 2}},
			{map[string]string{"message.timestamp.difference.max.ms": strconv.FormatInt(math.MaxInt64-1, 10)}, nil},
			{map[string]string{"message.timestamp.difference.max.ms": "0", "message.timestamp.type": "LogAppendTime"}, nil},
		} {
			require.NoError(t, replaceSettings(conn, x.settings))
			out := kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", 0, recordtest.Encode(gzip, all...))).Topics[0].Partitions[0]
			var blamed []int32
			for _, r := range out.ErrorRecords {
				require.Equal(t, kerr.InvalidTimestamp.Code, out.ErrorCode)
				blamed = append(blamed, r.RelativeOffset)
			}
			require.Equal(t, x.blamed, blamed, x.settings)
		}
		require.EqualValues(t, 2*len(all), conn.Offset("t", 0, -1).Offset)
	})
}

func TestDeleteRecordsNeedsThePolicyDelete(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, batchOf("a", "b"))
		for _, policy := range []string{"compact", ""} {
			settings := map[string]string{"cleanup.policy": policy, "retention.ms": "60000"}
			require.NoError(t, replaceSettings(conn, settings))
			require.Equal(t, settings, setSettings(conn))
			require.Zero(t, logConfigOf(t, c).RetentionAge)
			require.Equal(t, kerr.PolicyViolation.Code, deleteRecords(conn, 1).ErrorCode)
		}
		require.Zero(t, conn.Offset("t", 0, -2).Offset)
		require.NoError(t, alter(conn, opSet, "cleanup.policy", "compact,delete"))
		require.EqualValues(t, 1, deleteRecords(conn, 1).LowWatermark)
	})
}
