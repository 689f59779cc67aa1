package client

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/internal/wrongnode"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// guard returns the options that make the calls of c name their node, if Config.Callee is set.
func (c *conn) guard() []grpc.DialOption {
	callee := c.node.pool.cfg.Callee
	if callee == nil {
		return nil
	}
	return wrongnode.Guard{Callee: func() string { return callee(c.node.addr) }, Drop: c.drop}.DialOptions()
}

// drop retires a connection that leads to the wrong node. The caller has a call on it, whose release closes it.
func (c *conn) drop() {
	c.node.pool.mu.Lock()
	defer c.node.pool.mu.Unlock()
	c.retired = true
}

// checkAddress drops the connection if the cluster has named its address for one node, and another has answered
// Hello. Otherwise that node would forward the other's calls for as long as the connection lasts. An address of
// Config.Addrs may lead to any node.
func (c *conn) checkAddress(hello *logv1.HelloResponse) error {
	n := c.node
	belongsToOther := hello.GetAddr() != n.addr && slices.Contains(hello.GetOtherAddrs(), n.addr)
	if !belongsToOther || slices.Contains(n.pool.cfg.Addrs, n.addr) {
		return nil
	}
	c.drop()
	return rpc.Status(fmt.Errorf("%w: the address %s leads to the node that advertises %s", api.ErrUnavailable, n.addr, hello.GetAddr()))
}
