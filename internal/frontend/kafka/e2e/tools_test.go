package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// reassign gives the first partitions of the topic t their replicas.
func reassign(conn *kafkatest.Conn, replicas ...[]int32) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t"}}
	for p, ids := range replicas {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(p), Replicas: ids})
	}
	out := kafkatest.Ask[*kmsg.AlterPartitionAssignmentsResponse](conn, req).Topics[0].Partitions[0]
	return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
}

// sizesAt returns the sizes that a broker lists, by topic and partition.
func sizesAt(t *testing.T, conn *kafkatest.Conn, asked ...kmsg.DescribeLogDirsRequestTopic) map[[2]any]int64 {
	dir := kafkatest.Ask[*kmsg.DescribeLogDirsResponse](conn, &kmsg.DescribeLogDirsRequest{Version: 4, Topics: asked}).Dirs[0]
	require.Zero(t, dir.ErrorCode)
	all := make(map[[2]any]int64)
	for _, topic := range dir.Topics {
		for _, p := range topic.Partitions {
			all[[2]any{topic.Topic, int(p.Partition)}] = p.Size
		}
	}
	return all
}

func TestReplicationFactorComesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 3, nil)
		conn := c.Conn(0)
		requireFactor := func(topic string, factor, brokers int) {
			t.Helper()
			partitions := metadata(conn, topic).Topics[0].Partitions
			require.NotEmpty(t, partitions)
			for _, p := range partitions {
				ids := make(map[int32]bool)
				for _, id := range p.Replicas {
					ids[id] = true
				}
				require.Equal(t, []any{factor, brokers, p.Leader, p.Replicas}, []any{len(p.Replicas), len(ids), p.Replicas[0], p.ISR})
			}
		}
		require.EqualValues(t, 3, conn.CreateTopic("given", 2).ReplicationFactor)
		requireFactor("given", 3, 3)

		_, err := c.Client().Create(t.Context(), "t", wpd.LogConfig{}) // it has no factor, like the topics of older versions
		require.NoError(t, err)
		requireFactor("t", 1, 1)
		require.NoError(t, alter(conn, opSet, "min.insync.replicas", "2"))
		requireFactor("t", 3, 3)
		require.NoError(t, reassign(conn, []int32{1, 2}))
		require.NoError(t, replaceSettings(conn, nil))
		require.Empty(t, setSettings(conn))
		grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}
		require.Zero(t, kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode)
		requireFactor("t", 2, 2)

		now := metadata(conn, "t").Topics[0].Partitions[0].Replicas
		require.NoError(t, reassign(conn, now))
		for why, replicas := range map[string][][]int32{
			"no such broker": {{9}, {9}}, "the same number": {{1}, {1, 2, 3}}, "name them all": {{1}},
		} {
			err := reassign(conn, replicas...)
			require.ErrorIs(t, err, kerr.InvalidReplicaAssignment)
			require.ErrorContains(t, err, why)
		}
		require.ErrorIs(t, reassign(conn, nil), kerr.NoReassignmentInProgress)
		requireFactor("t", 2, 2)
		require.Equal(t, 4, len(sizesAt(t, conn))+len(sizesAt(t, c.Conn(1)))+len(sizesAt(t, c.Conn(2))), "each partition is counted once")

		c.Stop(2)
		c.AwaitBrokers()
		requireFactor("given", 3, 2)
	})
}

func TestReassignmentMovesTheLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 3, nil, testcluster.WithSecurity())
		c.CreateTopic("t", 2)
		var id int32
		for i := range 3 { // each node takes the partition
			conn := c.Conn(i)
			id = metadata(conn, "t").ControllerID
			require.NoError(t, reassign(conn, []int32{id, id%3 + 1, (id+1)%3 + 1}))
			require.Equal(t, id, metadata(conn, "t").Topics[0].Partitions[0].Leader)
			require.EqualValues(t, i, produce(t, conn, 0, batchOf("a")))
		}
		tenant := loginAs(t, c, "tenant", wpd.TokenConfig{Allow: []string{"admin:t"}})
		require.ErrorIs(t, reassign(tenant, []int32{id%3 + 1, id, id}), kerr.ClusterAuthorizationFailed)
	})
}

func TestAssignmentsGiveTheNumbers(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		create := func(second int32) kmsg.CreateTopicsResponseTopic {
			topic := kmsg.CreateTopicsRequestTopic{Topic: "u", NumPartitions: -1, ReplicationFactor: -1}
			topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}, {Partition: second, Replicas: []int32{2, 1}}}
			return kafkatest.Ask[*kmsg.CreateTopicsResponse](conn, &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).Topics[0]
		}
		require.Equal(t, kerr.InvalidReplicaAssignment.Code, create(0).ErrorCode)
		require.Equal(t, kerr.InvalidReplicaAssignment.Code, create(2).ErrorCode)
		require.EqualValues(t, 2, create(1).ReplicationFactor)
		grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "u", Count: 4, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1, 2}}}}}}
		require.Equal(t, kerr.InvalidReplicaAssignment.Code, kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode)
	})
}

func TestToolsGuessARecentVersion(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		offered := kafkatest.Ask[*kmsg.ApiVersionsResponse](conn, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "kgo"})
		// franz-go names a release only if all its APIs are served. Those of 4.x include KRaft's, which wpd lacks.
		require.Equal(t, "at least v3.9", kversion.FromApiVersionsResponse(offered).VersionGuess(), "the last release with ZooKeeper")
		require.Equal(t, "4.1-IV1", changed(conn, kmsg.ConfigResourceTypeBroker, "1")["inter.broker.protocol.version"])
	})
}

func TestTopicNames(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.Kafka.AutoCreate = true }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"} {
			require.Equal(t, kerr.UnknownTopicOrPartition.Code, metadata(conn, name).Topics[0].ErrorCode)
			require.Equal(t, kerr.InvalidTopicException.Code, conn.CreateTopic(name, 1).ErrorCode)
		}
		require.Equal(t, kerr.InvalidTopicException.Code, conn.CreateTopic("..", 1).ErrorCode)
		names := []string{"__other", "-", "a", "a.", ".a", "a..", "..a", "a...", "...a", "...", "....", "a..b", "a...b", "a....b", "a..b..", strings.Repeat(".", 249)}
		for _, name := range names {
			c.CreateTopic(name, 2)
			_, err := conn.Produce(name, 1, batchOf(name))
			require.NoError(t, err)
			require.Equal(t, []string{name}, valuesOf(t, conn.Fetch(name, 1, 0)))
		}
		require.ElementsMatch(t, append(names, "t"), topicNames(conn))

		_, err := c.Client().Create(t.Context(), "__consumer_offsets", wpd.LogConfig{}) // as older versions did on request
		require.NoError(t, err)
		require.True(t, metadata(conn, "__consumer_offsets").Topics[0].IsInternal)
		_, err = conn.Produce("__consumer_offsets", 0, batchOf("x"))
		require.ErrorIs(t, err, kerr.InvalidTopicException)
		kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{TopicNames: append(names, "__consumer_offsets")})
		require.Equal(t, []string{"t"}, topicNames(conn))
	})
}

func TestTopicNamedTwiceChangesNothing(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		u, v := kmsg.CreateTopicsRequestTopic{Topic: "u", NumPartitions: 1, ReplicationFactor: 1}, kmsg.CreateTopicsRequestTopic{Topic: "v", NumPartitions: 1, ReplicationFactor: 1}
		grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}, {Topic: "t", Count: 3}}}
		setting := kmsg.AlterConfigsRequestResourceConfig{Name: "retention.ms", Value: new("1")}
		set := func(times int, settings ...kmsg.AlterConfigsRequestResourceConfig) int16 {
			req := &kmsg.AlterConfigsRequest{}
			for range times {
				req.Resources = append(req.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: settings})
			}
			return kafkatest.Ask[*kmsg.AlterConfigsResponse](conn, req).Resources[0].ErrorCode
		}
		bothWays := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}, {TopicID: metadata(conn, "t").Topics[0].TopicID}}}
		for call, code := range map[string]int16{
			"create":    kafkatest.Ask[*kmsg.CreateTopicsResponse](conn, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{u, v, u}}).Topics[0].ErrorCode,
			"grow":      kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode,
			"delete":    kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{TopicNames: []string{"t", "t"}}).Topics[0].ErrorCode,
			"by id":     kafkatest.Ask[*kmsg.DeleteTopicsResponse](conn, bothWays).Topics[0].ErrorCode,
			"configure": set(2, setting),
			"setting":   set(1, setting, setting),
		} {
			require.Equal(t, kerr.InvalidRequest.Code, code, call)
		}
		require.Equal(t, []string{"t", "v"}, topicNames(conn))
		require.Len(t, metadata(conn, "t").Topics[0].Partitions, 1)
		require.Empty(t, setSettings(conn))
	})
}

func TestCallsOnPartitions(t *testing.T) {
	onOneNode(t, 2, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		byID := kafkatest.ProduceRequest("", 0, sequenced(0, "a", strings.Repeat("b", 50_000)))
		byID.Version, byID.Topics[0].TopicID = 13, metadata(conn, "t").Topics[0].TopicID
		stored := kafkatest.Ask[*kmsg.ProduceResponse](conn, byID).Topics[0]
		require.Equal(t, []any{byID.Topics[0].TopicID, int16(0)}, []any{stored.TopicID, stored.Partitions[0].ErrorCode})
		require.InDelta(t, 50_000, sizesAt(t, conn)[[2]any{"t", 0}], 500)
		require.Equal(t, map[[2]any]int64{{"t", 1}: 0}, sizesAt(t, conn, kmsg.DescribeLogDirsRequestTopic{Topic: "t", Partitions: []int32{1, 7}}))

		producers := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
		active := kafkatest.Ask[*kmsg.DescribeProducersResponse](conn, producers).Topics[0].Partitions[0].ActiveProducers[0]
		require.Equal(t, []any{int64(7), int32(1)}, []any{active.ProducerID, active.LastSequence})
		epoch := &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{LeaderEpoch: 5}}}}}
		require.Equal(t, kmsg.OffsetForLeaderEpochResponseTopicPartition{LeaderEpoch: 5, EndOffset: 2}, kafkatest.Ask[*kmsg.OffsetForLeaderEpochResponse](conn, epoch).Topics[0].Partitions[0])
		elect := &kmsg.ElectLeadersRequest{Version: 2, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 2}}}}
		elected := kafkatest.Ask[*kmsg.ElectLeadersResponse](conn, elect).Topics[0].Partitions
		require.Equal(t, []int16{kerr.ElectionNotNeeded.Code, kerr.UnknownTopicOrPartition.Code}, []int16{elected[0].ErrorCode, elected[1].ErrorCode})
		require.Zero(t, deleteRecords(conn, -1).ErrorCode)
		require.Zero(t, sizesAt(t, conn)[[2]any{"t", 0}])

		c.CreateTopic("a", 3)
		for limit := range int32(6) {
			var all string
			for req := (&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}); all == "" || req.Cursor != nil; {
				page := kafkatest.Ask[*kmsg.DescribeTopicPartitionsResponse](conn, req)
				for _, topic := range page.Topics {
					for _, p := range topic.Partitions {
						all += *topic.Topic + string('0'+p.Partition)
					}
				}
				require.NotEmpty(t, all)
				req.Cursor = (*kmsg.DescribeTopicPartitionsRequestCursor)(page.NextCursor)
			}
			require.Equal(t, "a0a1a2t0t1", all, "pages of %d", limit)
		}

		denied := kerr.TopicAuthorizationFailed.Code
		reader := loginAs(t, c, "reader", wpd.TokenConfig{Allow: []string{"read:t"}})
		require.ErrorIs(t, reassign(reader, []int32{1}, []int32{1}), kerr.TopicAuthorizationFailed)
		require.Equal(t, denied, kafkatest.Ask[*kmsg.ProduceResponse](reader, byID).Topics[0].Partitions[0].ErrorCode)
		other := loginAs(t, c, "other", wpd.TokenConfig{Allow: []string{"admin:a"}})
		require.Len(t, sizesAt(t, other), 3)
		listed := kafkatest.Ask[*kmsg.ListConfigResourcesResponse](other, &kmsg.ListConfigResourcesRequest{Version: 1}).ConfigResources
		require.Equal(t, []kmsg.ListConfigResourcesResponseConfigResource{{Name: "a", Type: 2}, {Name: "1", Type: 4}}, listed)
		require.Equal(t, denied, kafkatest.Ask[*kmsg.DescribeProducersResponse](other, producers).Topics[0].Partitions[0].ErrorCode)
		require.Equal(t, denied, kafkatest.Ask[*kmsg.OffsetForLeaderEpochResponse](other, epoch).Topics[0].Partitions[0].ErrorCode)
	}, testcluster.WithSecurity())
}

func TestAbsentFeaturesAreRefused(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		listed := kafkatest.Ask[*kmsg.DescribeACLsResponse](conn, &kmsg.DescribeACLsRequest{Version: 3})
		created := kafkatest.Ask[*kmsg.CreateACLsResponse](conn, &kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 1)}).Results[0]
		deleted := kafkatest.Ask[*kmsg.DeleteACLsResponse](conn, &kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, 1)}).Results[0]
		quota := kafkatest.Ask[*kmsg.AlterClientQuotasResponse](conn, &kmsg.AlterClientQuotasRequest{Entries: make([]kmsg.AlterClientQuotasRequestEntry, 1)}).Entries[0]
		user := kafkatest.Ask[*kmsg.AlterUserSCRAMCredentialsResponse](conn, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: make([]kmsg.AlterUserSCRAMCredentialsRequestUpsertion, 1)}).Results[0]
		for err, want := range map[error]error{
			kafkatest.ErrorOf(listed.ErrorCode, listed.ErrorMessage):   kerr.SecurityDisabled,
			kafkatest.ErrorOf(created.ErrorCode, created.ErrorMessage): kerr.SecurityDisabled,
			kafkatest.ErrorOf(deleted.ErrorCode, deleted.ErrorMessage): kerr.SecurityDisabled,
			kafkatest.ErrorOf(quota.ErrorCode, quota.ErrorMessage):     kerr.InvalidRequest,
			kafkatest.ErrorOf(user.ErrorCode, user.ErrorMessage):       kerr.UnsupportedSaslMechanism,
		} {
			require.ErrorIs(t, err, want)
			require.ErrorContains(t, err, "wpd token")
		}
		require.Equal(t, []kmsg.DescribeClientQuotasResponseEntry{}, kafkatest.Ask[*kmsg.DescribeClientQuotasResponse](conn, &kmsg.DescribeClientQuotasRequest{Version: 1}).Entries)
		require.Equal(t, kerr.InvalidRequest.Code, kafkatest.Ask[*kmsg.EndTxnResponse](conn, &kmsg.EndTxnRequest{Commit: true}).ErrorCode)
	})
}
