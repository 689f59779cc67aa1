//go:build !wpd_no_kafka

package node

import (
	"cmp"
	"context"
	"net"
	"runtime"
	"sync"

	"github.com/wpd-io/wpd/internal/frontend/kafka"
	"github.com/wpd-io/wpd/internal/security/certs"
)

const kafkaLinked = true

// connections is 0 if the listener is off.
func (k *KafkaConfig) connections() int {
	if !k.on() {
		return 0
	}
	return cmp.Or(k.Connections, kafka.ConnectionsDefault)
}

func (n *Node) serveKafka() error {
	c := &n.cfg
	if len(n.kafkaListeners) == 0 {
		return nil
	}
	coders := 0
	if c.MemoryLimit == 0 {
		coders = runtime.GOMAXPROCS(0)
	}
	s := kafka.New(kafka.Config{
		Topics: n.router.Topics(), Logs: n.router, Index: n.router, Groups: n.groups, Transactions: n.txns, Auth: n.auth, Logger: c.Logger, Zone: c.Cluster.Zone,
		Cursors: n.cursors, MoveLog: n.MoveLog, AutoCreate: c.Kafka.AutoCreate, Partitions: c.Kafka.Partitions,
		Connections: n.plan.KafkaConnections, BufferBytes: n.plan.KafkaBytes, SessionBytes: n.plan.KafkaSessionBytes, Coders: coders,
		Withdrawal: n.router.Withdrawal(), KeepAlive: n.router.KeepAlive,
	})
	n.closers = append(n.closers, func(ctx context.Context) error {
		n.closeKafka(ctx, s)
		return nil
	})
	if err := n.register(s.Collectors()...); err != nil {
		return err
	}
	n.router.Topics().Advertise(advertisedAddrs(n.kafkaListeners))
	for _, e := range n.kafkaListeners {
		l := n.credentials.secureKafka(e)
		n.serve(e.label(), func() error { return s.Serve(l, e.name) })
	}
	return nil
}

// secureKafka adds TLS to a listener. All listeners share the node's authorizer, so none needs fewer credentials.
func (cr *credentials) secureKafka(e kafkaEndpoint) net.Listener {
	if cr.certs == nil {
		return e.socket
	}
	logger := cr.cfg.Logger.With("listener", e.label(), "addr", e.advertise)
	host, _, _ := net.SplitHostPort(e.advertise)
	if e.plaintext {
		logger.Warn("a Kafka listener accepts connections without TLS: their records and tokens can be read on the network")
	} else if err := cr.certs.Leaf().VerifyHostname(host); err != nil {
		logger.Warn("Kafka clients will refuse this node's certificate at its advertised address", "err", err)
	}
	return certs.ListenLenient(e.socket, cr.tlsForClients, e.plaintext || cr.cfg.TLS.transitional())
}

// closeKafka answers the batches that were taken, whatever the flush interval is. It follows the
// hand-over of the logs, so that clients hear of the new leaders from this node.
func (n *Node) closeKafka(ctx context.Context, s *kafka.Server) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.CloseTimeout/4)
	var flushing sync.WaitGroup
	defer flushing.Wait()
	defer cancel()
	flushing.Go(func() { n.flushUntil(ctx, ctx.Done()) })
	s.Close(ctx)
}
