package node

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal"
)

func (c *Config) validateLogMetrics() error {
	if c.LogMetrics < 0 || c.LogMetrics > LogMetricsMax {
		return fmt.Errorf("LogMetrics is %d, want 0 to %d", c.LogMetrics, LogMetricsMax)
	}
	return nil
}

// hidesLogNames says whether metrics must name logs by id: the permission metrics reveals no names.
func (c *Config) hidesLogNames() bool { return c.TLS.on() || c.Auth.RootTokenFile != "" }

func (n *Node) registerLogMetrics() error {
	if n.cfg.LogMetrics == 0 {
		return nil
	}
	return n.register(&logCollector{logs: n.usersLogs, limit: n.cfg.LogMetrics, hideNames: n.cfg.hidesLogNames()})
}

// usersLogs yields the logs that this node writes, but no internal ones. The service may still hold
// a deleted log beside a new one of its name, so one view of the metadata decides which exist.
func (n *Node) usersLogs(yield func(wal.Owned) bool) {
	logs := slices.Collect(n.logs.Owned())
	n.member.View(func(s *fsm.State) {
		logs = slices.DeleteFunc(logs, func(l wal.Owned) bool {
			_, exists := s.Log(l.Log)
			return !exists || fsm.Internal(l.Name)
		})
	})
	slices.Values(logs)(yield)
}
