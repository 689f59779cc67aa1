package kafka

import (
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/topics"
)

// listener is one of the addresses that a Server serves. Its clients are told only the addresses
// that the brokers advertise for listeners of the same name.
type listener struct {
	net.Listener
	name   string
	recent recentBrokers
}

// layout returns the brokers and the logs' leaders as the request's client can reach them. Every
// response that sends a client to a broker must use it.
func (r *request) layout(logs ...fragment.LogID) topics.Layout {
	return r.conn.server.cfg.Topics.Layout(logs).At(r.conn.listener.name)
}

// checkReachable returns an error if a broker runs without the listener that the client came in by.
func (r *request) checkReachable(layout topics.Layout, broker int32) error {
	i := slices.IndexFunc(layout.Unreachable, func(b topics.Broker) bool { return b.ID == broker })
	if i < 0 {
		return nil
	}
	return refuse(kerr.ListenerNotFound, "node %s has no Kafka listener named %s: give all nodes the same listeners", layout.Unreachable[i].Node, r.conn.listener.name)
}
