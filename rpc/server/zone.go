package server

import (
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/rpc"
)

// traffic counts the bytes of connections. Only the end that accepted a connection counts it, so
// the sum over all nodes has each byte once.
type traffic struct{ sent, received prometheus.Counter }

// noteZone counts the connection's bytes from now on, if a call says that it comes from another
// zone. The connection is nil for a call from within the process.
func (c *conn) noteZone(md metadata.MD) {
	if c == nil || c.s.cfg.Zone == "" || c.crossZone.Load() != nil {
		return
	}
	switch zone := md.Get(rpc.MetadataZone); {
	case len(zone) == 0 || zone[0] == "" || zone[0] == c.s.cfg.Zone:
	case c.isPeer():
		c.crossZone.Store(c.s.metrics.crossZoneNodes)
	default:
		c.crossZone.Store(c.s.metrics.crossZoneClients)
	}
}
