package server

import (
	"time"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// messageHeadBytes is what gRPC puts before each message.
const messageHeadBytes = 5

// came counts a frame of data in the backlog.
func (c *call) came(bytes int) {
	wait, late := c.quota.backlog.add(c, bytes)
	c.conn.held = wait
	c.s.evict(late)
}

// asks says that the server waits for the next message, and keeps nothing of the last.
func (c *call) asks() {
	used := c.kept
	c.kept = 0
	c.move(used, false)
}

// has says that the server has a message. Its bytes are free at once, but for those of an
// AppendFrame.
func (c *call) has(in received) {
	used := in.bytes + messageHeadBytes
	if _, keeps := in.message.(*rpc.AppendFrame); keeps {
		c.kept, used = used, 0
	}
	c.move(used, true)
}

func (c *call) move(used int, queued bool) {
	if c.quota != nil {
		c.s.evict(c.quota.backlog.move(c, used, queued))
	}
}

// evictRate is how many calls a second, of all connections together, are ended for what
// they have in the backlog before their connections have to wait.
const evictRate = 32

// errEvicted is what their clients are told.
var errEvicted = &api.BusyError{What: "the server has too much that is not complete, or that it can't take yet", RetryAfter: time.Second}

func (s *Server) evict(late []*call) {
	for _, c := range late {
		c.cancel(errEvicted)
		c.conn.doubt()
		c.conn.owe(s.evictLimit.Reserve().Delay())
		if skipped, ok := s.logRefused.Allow(); ok {
			s.cfg.Logger.Info("ended a call: "+errEvicted.What, "method", c.m.label, "peer", c.from(),
				"receive_buffer", s.cfg.Limits.ReceiveBytes, "not_logged_since", skipped)
		}
	}
}
