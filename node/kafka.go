package node

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/wpd-io/wpd/internal/contract/topics"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
)

const kafkaListener = "kafka"

// KafkaConfig configures the listeners for Kafka clients. They are served from feature level 4.
type KafkaConfig struct {
	// Listen is the address of the default listener, HOST:PORT; port 0 takes a free one. Empty: there is none.
	Listen string
	// Listener is used in place of Listen; the node closes it.
	Listener net.Listener
	// Advertise is the address that clients are told to use for this node. Empty: where it listens.
	Advertise string
	// Listeners are up to 8 further listeners, as NAME=HOST:PORT with commas between several. A client is
	// told the addresses of the listener that it came in by, so give all nodes the same names. They are
	// served from feature level 6.
	Listeners string
	// AdvertiseListeners is Advertise for those, in the same form.
	AdvertiseListeners string
	// PlaintextListeners names the listeners that also accept connections without TLS, with commas between
	// several; "default" is that of Listen. Their clients must still log in.
	PlaintextListeners string
	// AutoCreate creates a topic when a client first asks for it.
	AutoCreate bool
	// Partitions is for topics that are created without a number, 1 to 1,024; default 1.
	Partitions int
	// Connections bounds the open connections of all listeners together; default 4,096.
	Connections int
	// GroupJournal gives journal durability to the commits of consumer groups. Set it alike at all nodes.
	GroupJournal bool
	// GroupRetention is how long a group's offsets are kept once no member uses them; default 7 days.
	GroupRetention time.Duration
	// GroupSession and GroupHeartbeat are the session timeout and the heartbeat interval of members
	// with group.protocol=consumer; default 45 and 5 seconds.
	GroupSession, GroupHeartbeat time.Duration
	// GroupTokenPercent is how much the groups of one token may use of the room that all other
	// groups leave, 1 to 100; default 50.
	GroupTokenPercent int
	// TransactionRetention is how long an unused transactional id is kept, also that of atomic appends;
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

// KafkaAddr is the address of the default listener for Kafka clients; nil if there is none.
// [Node.Status] has those of the named listeners.
func (n *Node) KafkaAddr() net.Addr {
	if len(n.kafkaListeners) == 0 || n.kafkaListeners[0].name != topics.DefaultListener {
		return nil
	}
	return n.kafkaListeners[0].socket.Addr()
}
