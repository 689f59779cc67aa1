package server

import (
	"time"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// messageHeadBytes is what gRPC puts before each message.
const messageHeadBytes = 5

// onData counts a data frame in the backlog.
func (c *call) onData(bytes int) {
	wait, late := c.quota.backlog.add(c, bytes)
	c.conn.held = wait
	c.s.evict(late)
}

// awaitMessage records that the server waits for the next message, and has freed the last one.
func (c *call) awaitMessage() {
	used := c.kept
	c.kept = 0
	c.move(used, false)
}

// gotMessage records that the server has received a message. Its bytes are freed at once, except those of a
// stream of batches, whose handler may wait with them.
func (c *call) gotMessage(in received) {
	used := in.bytes + messageHeadBytes
	switch in.message.(type) {
	case *rpc.AppendFrame, *logv1.AppendStreamRequest:
		c.kept, used = used, 0
	}
	c.move(used, true)
}

func (c *call) move(used int, queued bool) {
	if c.quota != nil {
		c.s.evict(c.quota.backlog.move(c, used, queued))
	}
}

// evictRate is how many calls per second, over all connections, are evicted from the backlog before their connections
// are delayed too.
const evictRate = 32

// errEvicted is the error of an evicted call.
var errEvicted = &api.BusyError{What: "the server has too much that is not complete, or that it can't take yet", RetryAfter: time.Second}

func (s *Server) evict(late []*call) {
	for _, c := range late {
		c.cancel(errEvicted)
		c.conn.penalize()
		c.conn.addDelay(s.evictLimit.Reserve().Delay())
		if skipped, ok := s.logRefused.Allow(); ok {
			s.cfg.Logger.Info("ended a call: "+errEvicted.What, "method", c.m.label, "peer", c.from(),
				"receive_buffer", s.cfg.Limits.ReceiveBytes, "not_logged_since", skipped)
		}
	}
}
