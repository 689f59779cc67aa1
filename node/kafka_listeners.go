package node

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// namedListenersMax bounds what a node registers in the metadata.
const namedListenersMax = 8

var listenerName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,31}$`)

// kafkaEndpoint is one listener for Kafka clients.
type kafkaEndpoint struct {
	name              string
	listen, advertise string
	plaintext         bool         // it also accepts connections without TLS
	socket            net.Listener // nil until the address is taken, unless the configuration gives it
}

// label is the listener's name in status, logs and errors.
func (e kafkaEndpoint) label() string {
	if e.name == topics.DefaultListener {
		return kafkaListener
	}
	return kafkaListener + "/" + e.name
}

// endpoints returns the configured listeners, the default one first.
func (k *KafkaConfig) endpoints() (all []kafkaEndpoint, _ error) {
	if k.Listen != "" || k.Listener != nil {
		all = append(all, kafkaEndpoint{name: topics.DefaultListener, listen: k.Listen, advertise: k.Advertise, socket: k.Listener})
	} else if k.Advertise != "" {
		return nil, errors.New("a Kafka address is advertised, but there is no Kafka listener: give it an address")
	}
	find := func(name string) int {
		return slices.IndexFunc(all, func(e kafkaEndpoint) bool { return e.name == name })
	}
	named, err := parseNamedAddrs(k.Listeners)
	if err != nil {
		return nil, fmt.Errorf("kafka_listeners: %w", err)
	}
	for _, x := range named {
		all = append(all, kafkaEndpoint{name: x.name, listen: x.addr})
	}
	if named, err = parseNamedAddrs(k.AdvertiseListeners); err != nil {
		return nil, fmt.Errorf("advertise_kafka_listeners: %w", err)
	}
	for _, x := range named {
		i := find(x.name)
		if i < 0 {
			return nil, fmt.Errorf("advertise_kafka_listeners names %s, but kafka_listeners does not: give that listener an address", x.name)
		}
		all[i].advertise = x.addr
	}
	for _, name := range splitList(k.PlaintextListeners) {
		i := find(strings.ToLower(name))
		if i < 0 {
			return nil, fmt.Errorf("kafka_plaintext_listeners names %.100q; want a name from kafka_listeners, or %s for kafka_listen", name, topics.DefaultListener)
		}
		all[i].plaintext = true
	}
	return all, checkAdvertised(all)
}

type namedAddr struct{ name, addr string }

// parseNamedAddrs reads NAME=HOST:PORT, with commas between several. As in Kafka, the case of a name does not count.
func parseNamedAddrs(text string) (all []namedAddr, _ error) {
	for _, item := range splitList(text) {
		name, addr, _ := strings.Cut(item, "=")
		name = strings.ToLower(name)
		_, _, ok := splitAddr(addr)
		switch {
		case !ok:
			return nil, fmt.Errorf("%.300q is not NAME=HOST:PORT, such as external=wpd.example.com:9094", item)
		case !listenerName.MatchString(name):
			return nil, fmt.Errorf("the name is %.100q; want a letter, then up to 31 of a-z 0-9 _ -", name)
		case name == topics.DefaultListener:
			return nil, fmt.Errorf("the name %s belongs to kafka_listen and advertise_kafka_listen; use those, or another name", name)
		case slices.ContainsFunc(all, func(x namedAddr) bool { return x.name == name }):
			return nil, fmt.Errorf("the name %s is given twice", name)
		case len(all) == namedListenersMax:
			return nil, fmt.Errorf("there are more than %d listeners", namedListenersMax)
		}
		all = append(all, namedAddr{name, addr})
	}
	return all, nil
}

func splitList(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// splitAddr reports false for anything but a HOST:PORT that the metadata can hold.
func splitAddr(addr string) (host string, port uint64, ok bool) {
	host, text, _ := net.SplitHostPort(addr)
	port, err := strconv.ParseUint(text, 10, 16)
	printable := !strings.ContainsFunc(addr, func(r rune) bool { return r < '!' || r > '~' })
	return host, port, err == nil && printable && len(addr) <= fsm.AddressBytesMax
}

func checkAdvertised(all []kafkaEndpoint) error {
	if _, named := advertisedAddrs(all); len(named) > fsm.ListenersBytesMax {
		return fmt.Errorf("the names and advertised addresses of kafka_listeners have %d bytes together; want at most %d", len(named), fsm.ListenersBytesMax)
	}
	for i, e := range all {
		if e.advertise == "" {
			continue
		}
		if host, port, ok := splitAddr(e.advertise); !ok || port == 0 || host == "" || net.ParseIP(host).IsUnspecified() {
			return fmt.Errorf("%s listener: the advertised Kafka address is %q; want the HOST:PORT at which clients reach this node", e.label(), e.advertise)
		}
		for _, other := range all[:i] {
			if other.advertise == e.advertise {
				return fmt.Errorf("the %s and %s listeners both advertise %s; an address can lead to only one of them", other.label(), e.label(), e.advertise)
			}
		}
	}
	return nil
}

// takeKafkaAddresses is a part of takeAddresses. Kafka clients connect to the address that a node
// tells them, so even a single node needs one for each listener.
func (n *Node) takeKafkaAddresses() error {
	all, err := n.cfg.Kafka.endpoints()
	if err != nil {
		return err
	}
	for _, e := range all {
		if e.socket == nil {
			if e.socket, err = n.cfg.listenKafka(e); err != nil {
				return err
			}
		}
		n.closeListener(e.socket)
		if e.advertise, err = advertised(e.label(), e.advertise, e.socket.Addr()); err != nil {
			return err
		}
		n.kafkaListeners = append(n.kafkaListeners, e)
	}
	return checkAdvertised(n.kafkaListeners)
}

func (c *Config) listenKafka(e kafkaEndpoint) (net.Listener, error) {
	if c.onClusterNetwork(e) {
		return c.Network.Listen(e.listen)
	}
	return c.listen(e.label(), e.listen)
}

// onClusterNetwork reports whether a listener is opened on a network that replaces the system's.
// KafkaConfig.Listener serves that purpose for the default one.
func (c *Config) onClusterNetwork(e kafkaEndpoint) bool {
	return c.Network != nil && e.name != topics.DefaultListener
}

// advertisedAddrs returns the default listener's address, and those of the others as in topics.Broker.Listeners.
func advertisedAddrs(all []kafkaEndpoint) (address, named string) {
	var pairs []string
	for _, e := range all {
		if e.name == topics.DefaultListener {
			address = e.advertise
		} else {
			pairs = append(pairs, e.name+"="+e.advertise)
		}
	}
	return address, strings.Join(pairs, ",")
}

// kafkaStatus describes the Kafka listeners.
func (n *Node) kafkaStatus() (all []*adminv1.Listener) {
	if len(n.kafkaListeners) == 0 || n.router.Local() == nil {
		return nil
	}
	layout := n.router.Topics().Layout(nil)
	for _, e := range n.kafkaListeners {
		problem := n.listenerProblem(layout.At(e.name), e.advertise)
		all = append(all, &adminv1.Listener{Name: e.label(), Addr: e.socket.Addr().String(), AdvertisedAddr: e.advertise, Problem: problem})
	}
	return all
}

// listenerProblem says why the clients of one of this node's listeners cannot reach all brokers.
func (n *Node) listenerProblem(layout topics.Layout, advertised string) string {
	var lacking, problems []string
	known := slices.Concat(layout.Brokers, layout.Down)
	self := n.member.Identity() // it may be about to register the listener
	n.member.View(func(m *fsm.State) {
		for other := range m.Nodes() {
			isKnown := slices.ContainsFunc(known, func(b topics.Broker) bool { return b.Node == other.Name })
			if !isKnown && !other.Removed && other.Identity != self {
				lacking = append(lacking, other.Name)
			}
		}
	})
	if len(lacking) > 0 {
		problems = append(problems, "its clients cannot use the partitions and groups of nodes without this listener: "+strings.Join(lacking, ", "))
	}
	for _, b := range layout.Brokers {
		if b.Addr == advertised && b.ID != layout.Self {
			problems = append(problems, "node "+b.Node+" advertises the same address, and each node needs its own")
		}
	}
	return strings.Join(problems, "; ")
}
