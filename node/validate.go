package node

import (
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/cluster"
)

// Validate reports settings that contradict each other, a malformed bucket URL, and
// listeners that [Open] refuses. It opens nothing, but resolves the listeners' host names.
func (c Config) Validate() error {
	c.Logger, c.Registerer = nil, prometheus.NewRegistry() // the checks must leave no trace
	if err := c.validate(); err != nil {
		return err
	}
	if c.Store == nil {
		if err := drivers.CheckURL(c.Bucket); err != nil {
			return err
		}
	}
	if x := c.Cluster; x.on() {
		if _, err := cluster.VoterCount(x.Voters, x.Expect, x.Bootstrap); err != nil {
			return err
		}
	}
	return c.validateListeners()
}

func (c *Config) validateListeners() error {
	x := &c.Cluster
	taken := make(map[string]*net.TCPAddr)
	type listener struct {
		name, addr, advertise string
		replaced              bool
	}
	all := []listener{
		{grpcListener, c.Listen, x.AdvertiseGRPC, c.Listener != nil},
		{httpListener, c.HTTPListen, x.AdvertiseHTTP, false},
	}
	kafka, err := c.Kafka.endpoints()
	if err != nil {
		return err
	}
	for _, e := range kafka {
		all = append(all, listener{e.label(), e.listen, e.advertise, e.socket != nil || c.onClusterNetwork(e)})
	}
	all = append(all,
		listener{raftListener, x.RaftListen, x.AdvertiseRaft, c.Network != nil},
		listener{gossipListener, x.GossipListen, x.AdvertiseGossip, c.Network != nil},
	)
	for _, l := range all {
		if l.addr == "" || l.replaced {
			continue
		}
		at, err := c.checkListen(l.name, l.addr)
		if err != nil {
			return err
		}
		if x.on() || strings.HasPrefix(l.name, kafkaListener) {
			if _, err := advertised(l.name, l.advertise, at); err != nil {
				return err
			}
		}
		for name, other := range taken {
			if at.Port != 0 && at.Port == other.Port && at.IP.Equal(other.IP) {
				return fmt.Errorf("%s listener on %s: %w by the %s listener", l.name, l.addr, syscall.EADDRINUSE, name)
			}
		}
		taken[l.name] = at
	}
	return nil
}
