package topics

import "strings"

// DefaultListener is the name of the Kafka listener whose address is Broker.Addr.
const DefaultListener = "default"

// AddrAt returns the address that a broker advertises for a listener; empty if it has no such listener.
func (b Broker) AddrAt(listener string) string {
	if listener == DefaultListener {
		return b.Addr
	}
	for pair := range strings.SplitSeq(b.Listeners, ",") {
		if name, addr, _ := strings.Cut(pair, "="); name == listener {
			return addr
		}
	}
	return ""
}

// At returns the layout for the clients of one listener. Each of its Brokers has that listener's
// address as Addr, and the other live brokers are in Unreachable. Leaders may name those too.
func (l Layout) At(listener string) Layout {
	all := l.Brokers
	l.Brokers = make([]Broker, 0, len(all))
	for _, b := range all {
		b.Addr = b.AddrAt(listener)
		if b.Addr == "" {
			l.Unreachable = append(l.Unreachable, b)
		} else {
			l.Brokers = append(l.Brokers, b)
		}
	}
	return l
}
