package auth

import "maps"

// kafkaRules has the rule of every Kafka API. A request names many topics or groups, so its
// handler checks each.
var kafkaRules = map[string]rule{
	"kafka/ApiVersions":      open,
	"kafka/SASLHandshake":    open,
	"kafka/SASLAuthenticate": open,
	"kafka/Connect":          authenticated, // a connection's credentials, before its first other request

	"kafka/DescribeCluster": authenticated,
	"kafka/Metadata":        inHandler,
	"kafka/Produce":         inHandler,
	"kafka/Fetch":           inHandler,
	"kafka/ListOffsets":     inHandler,
	"kafka/DescribeConfigs": inHandler,

	"kafka/CreateTopics":            inHandler,
	"kafka/CreatePartitions":        inHandler,
	"kafka/DeleteTopics":            inHandler,
	"kafka/DeleteRecords":           inHandler,
	"kafka/AlterConfigs":            inHandler,
	"kafka/IncrementalAlterConfigs": inHandler,

	"kafka/OffsetForLeaderEpoch":      inHandler,
	"kafka/DescribeTopicPartitions":   inHandler,
	"kafka/DescribeProducers":         inHandler,
	"kafka/ListConfigResources":       inHandler,
	"kafka/DescribeLogDirs":           inHandler,
	"kafka/AlterReplicaLogDirs":       inHandler,
	"kafka/ElectLeaders":              inHandler,
	"kafka/AlterPartitionAssignments": inHandler,

	// These tell nothing about the cluster, and change nothing.
	"kafka/ListPartitionReassignments":   authenticated,
	"kafka/DescribeACLs":                 authenticated,
	"kafka/CreateACLs":                   authenticated,
	"kafka/DeleteACLs":                   authenticated,
	"kafka/DescribeClientQuotas":         authenticated,
	"kafka/AlterClientQuotas":            authenticated,
	"kafka/DescribeUserSCRAMCredentials": authenticated,
	"kafka/AlterUserSCRAMCredentials":    authenticated,
	"kafka/CreateDelegationToken":        authenticated,
	"kafka/RenewDelegationToken":         authenticated,
	"kafka/ExpireDelegationToken":        authenticated,
	"kafka/DescribeDelegationToken":      authenticated,

	"kafka/InitProducerID":       inHandler,
	"kafka/AddPartitionsToTxn":   inHandler,
	"kafka/AddOffsetsToTxn":      inHandler,
	"kafka/EndTxn":               inHandler,
	"kafka/TxnOffsetCommit":      inHandler,
	"kafka/DescribeTransactions": inHandler,
	"kafka/ListTransactions":     inHandler,
	"kafka/WriteTxnMarkers":      inHandler,

	"kafka/FindCoordinator": inHandler,
	"kafka/JoinGroup":       inHandler,
	"kafka/SyncGroup":       inHandler,
	"kafka/Heartbeat":       inHandler,
	"kafka/LeaveGroup":      inHandler,
	"kafka/OffsetCommit":    inHandler,
	"kafka/OffsetFetch":     inHandler,
	"kafka/OffsetDelete":    inHandler,
	"kafka/DescribeGroups":  inHandler,
	"kafka/ListGroups":      inHandler,
	"kafka/DeleteGroups":    inHandler,

	"kafka/ConsumerGroupHeartbeat": inHandler,
	"kafka/ConsumerGroupDescribe":  inHandler,
}

func init() { maps.Copy(rules, kafkaRules) }

// IsOpen reports whether an action needs no credentials.
func IsOpen(action string) bool { return ruleOf(action).kind == kindOpen }
