//go:build !wpd_no_kafka

package node

import (
	"cmp"
	"context"
	"net"
	"runtime"
	"sync"

	"github.com/wpd-io/wpd/internal/auth/certs"
	"github.com/wpd-io/wpd/internal/frontend/kafka"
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
	c, l := &n.cfg, n.cfg.Kafka.Listener
	if l == nil {
		return nil
	}
	coders := 0
	if c.MemoryLimit == 0 {
		coders = runtime.GOMAXPROCS(0)
	}
	s := kafka.New(kafka.Config{
		Topics: n.router.Topics(), Logs: n.router, Index: n.router, Groups: n.groups, Transactions: n.txns, Auth: n.auth, Logger: c.Logger, Zone: c.Cluster.Zone,
		MoveLog: n.MoveLog, AutoCreate: c.Kafka.AutoCreate, Partitions: c.Kafka.Partitions,
		Connections: n.plan.KafkaConnections, BufferBytes: n.plan.KafkaBytes, SessionBytes: n.plan.KafkaSessionBytes, Coders: coders,
	})
	n.closers = append(n.closers, func(ctx context.Context) error {
		n.closeKafka(ctx, s)
		return nil
	})
	if err := n.register(s.Collectors()...); err != nil {
		return err
	}
	if n.certs != nil {
		l = certs.Listen(l, n.certs.ServerConfig, c.TLS.transitional())
		host, _, _ := net.SplitHostPort(c.Kafka.Advertise)
		if err := n.certs.Leaf().VerifyHostname(host); err != nil {
			c.Logger.Warn("Kafka clients will refuse this node's certificate at its advertised address", "addr", c.Kafka.Advertise, "err", err)
		}
	}
	n.router.Topics().Advertise(c.Kafka.Advertise)
	n.serve(kafkaListener, func() error { return s.Serve(l) })
	return nil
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
