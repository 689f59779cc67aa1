package config

import (
	"time"

	"github.com/wpd-io/wpd/internal/frontend/kafka"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/topics"
)

func (s *Settings) kafkaGroup() group {
	k := &s.Node.Kafka
	k.Listen, k.Partitions, k.Connections = None, 1, kafka.ConnectionsDefault
	k.GroupRetention, k.GroupTokenPercent = groups.RetentionDefault, groups.TokenPercentDefault
	k.GroupSession, k.GroupHeartbeat = groups.SessionDefault, groups.HeartbeatDefault
	return group{"Kafka clients", "See [kafka/README.md](../kafka/README.md).", []*setting{
		{key: "kafka_listen", value: address(&k.Listen, true), help: "Address of the listener for Kafka clients. `wpd dev` takes 127.0.0.1:9092 if that is free."},
		{key: "advertise_kafka_listen", value: advertised(&k.Advertise), unset: "the listen address", help: "Address at which Kafka clients reach this node. They connect to it after their first request."},
		{key: "kafka_listeners", value: textList(&k.Listeners, "listeners", namedAddresses), unset: "none", help: "Further listeners for Kafka clients, as NAME=HOST:PORT. A client is told the addresses of the listener that it came in by, so give all nodes the same names."},
		{key: "advertise_kafka_listeners", value: textList(&k.AdvertiseListeners, "listeners", namedAddresses), unset: "the listen addresses", help: "Addresses at which the clients of those listeners reach this node, as NAME=HOST:PORT."},
		{key: "kafka_plaintext_listeners", value: textList(&k.PlaintextListeners, "names", "names of listeners, with commas between several"), unset: "none", help: "Kafka listeners that also accept connections without TLS. Their clients must still log in. `default` is the name of kafka_listen."},
		{key: "kafka_auto_create", value: boolValue{&k.AutoCreate}, help: "Create a topic when a Kafka client first asks for it. `wpd dev` has it on."},
		{key: "kafka_partitions", value: count(&k.Partitions, 1, topics.PartitionsMax), help: "Number of partitions of a topic that a Kafka client creates without a number."},
		{key: "kafka_group_journal", value: boolValue{&k.GroupJournal}, help: "Acknowledge the commits of consumer groups and of transactions from journals, not from the bucket. Set it alike at all nodes."},
		{key: "kafka_group_retention", value: duration(&k.GroupRetention, time.Minute, 36500*24*time.Hour), help: "How long the offsets of a consumer group are kept once no member uses them. Set it alike at all nodes."},
		{key: "kafka_group_session_timeout", value: duration(&k.GroupSession, time.Second, 30*time.Minute), help: "Remove a member with `group.protocol=consumer` from its group after this long without a heartbeat."},
		{key: "kafka_group_heartbeat_interval", value: duration(&k.GroupHeartbeat, 10*time.Millisecond, time.Minute), help: "Time between the heartbeats of a member with `group.protocol=consumer`. A partition moves within two of them."},
		{key: "kafka_group_token_percent", value: count(&k.GroupTokenPercent, 1, 100), help: "Quota of one token's consumer groups, in percent of the room that all other groups leave. 100: no quota."},
		{key: "transaction_retention", value: durationOrZero(&k.TransactionRetention, txncoordinator.RetentionMin, 36500*24*time.Hour), help: "How long an unused transactional id is kept, also that of atomic appends. A full shard then refuses new ids. 0: 7 days, but a full shard [forgets idle ids early](../use/transactions.md#limits). Set it alike at all nodes."},
		{key: "kafka_connections", value: count(&k.Connections, 1, 1_000_000), help: "Maximum number of connections of Kafka clients. Further ones are closed at once."},
	}}
}

const namedAddresses = "NAME=HOST:PORT, with commas between several"

// textListValue is a text with commas between its items. A file may give it as a list.
type textListValue struct{ value }

func textList(p *string, kind, wants string) value { return textListValue{text(p, kind, wants)} }
