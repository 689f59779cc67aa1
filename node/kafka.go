package node

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/topics"
)

const kafkaListener = "kafka"

// KafkaConfig configures the listeners for Kafka clients.
type KafkaConfig struct {
	// Listen is the address of the default listener, HOST:PORT; port 0 picks a free port. If it is empty,
	// there is no default listener.
	Listen string
	// Listener is used in place of Listen; the node closes it.
	Listener net.Listener
	// Advertise is the address that clients are told to use for this node. The default is the address
	// that it listens on.
	Advertise string
	// Listeners is a comma-separated list of up to 8 additional listeners, each as NAME=HOST:PORT. A
	// client is told the addresses of the listener that it connected to, so give all nodes the same
	// names.
	Listeners string
	// AdvertiseListeners is like Advertise, but for the additional listeners. It has the same form as
	// Listeners.
	AdvertiseListeners string
	// PlaintextListeners names the listeners that also accept connections without TLS, separated by
	// commas; "default" names the listener of Listen. Their clients must still log in.
	PlaintextListeners string
	// AutoCreate creates a topic when a client first asks for it.
	AutoCreate bool
	// Partitions is the partition count of topics that are created without one, 1 to 1,024; default 1.
	Partitions int
	// Connections bounds the open connections of all listeners together; default 4,096.
	Connections int
	// GroupJournal gives journal durability to the commits of consumer groups. Use the same value on all
	// nodes.
	GroupJournal bool
	// GroupRetention is how long a group's offsets are kept once no member uses them; default 7 days.
	GroupRetention time.Duration
	// GroupSession and GroupHeartbeat are the session timeout and the heartbeat interval of members
	// with group.protocol=consumer; default 45 and 5 seconds.
	GroupSession, GroupHeartbeat time.Duration
	// GroupTokenPercent limits the groups of one token to this percentage of the space that all other
	// groups leave free. It is 1 to 100; default 50.
	GroupTokenPercent int
	// TransactionRetention is how long an unused transactional id is kept, including the id of an atomic append;
	// at least 15 minutes. A full shard then refuses new ids. 0: 7 days, but a full shard forgets idle ids early.
	TransactionRetention time.Duration
}

func (k *KafkaConfig) groupSettings() groups.Settings {
	return groups.Settings{Retention: k.GroupRetention, Session: k.GroupSession, Heartbeat: k.GroupHeartbeat, TokenPercent: k.GroupTokenPercent}
}

func (k *KafkaConfig) on() bool { return k.Listen != "" || k.Listener != nil || k.Listeners != "" }

func (k *KafkaConfig) validate() error {
	if err := k.groupSettings().Check(); err != nil {
		return err
	}
	switch {
	case k.Partitions < 0 || k.Partitions > topics.PartitionsMax:
		return fmt.Errorf("new Kafka topics are to have %d partitions; want 1 to %d", k.Partitions, topics.PartitionsMax)
	case k.TransactionRetention != 0 && k.TransactionRetention < txncoordinator.RetentionMin:
		return fmt.Errorf("the retention of transactional ids is %v; want at least %v", k.TransactionRetention, txncoordinator.RetentionMin)
	case k.Connections < 0:
		return errors.New("the limit of Kafka connections is negative")
	}
	_, err := k.endpoints()
	return err
}

// KafkaAddr returns the address of the default listener for Kafka clients, or nil if there is none.
// [Node.Status] has those of the named listeners.
func (n *Node) KafkaAddr() net.Addr {
	if len(n.kafkaListeners) == 0 || n.kafkaListeners[0].name != topics.DefaultListener {
		return nil
	}
	return n.kafkaListeners[0].socket.Addr()
}
