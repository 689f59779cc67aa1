package client

import (
	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
)

// guard returns the options that make the calls of c name their node, if Config.Callee is set.
func (c *conn) guard() []grpc.DialOption {
	callee := c.node.pool.cfg.Callee
	if callee == nil {
		return nil
	}
	return rpc.CalleeGuard{Callee: func() string { return callee(c.node.addr) }, Drop: c.drop}.DialOptions()
}

// drop retires a connection that leads to the wrong node. The caller has a call on it, whose release closes it.
func (c *conn) drop() {
	c.node.pool.mu.Lock()
	defer c.node.pool.mu.Unlock()
	c.retired = true
}
