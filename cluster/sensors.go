package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
)

// sensors adds what the member measures itself to the node's sensors.
type sensors struct {
	group  *raftBackend
	pauses *health.Pauses
	node   atomic.Pointer[health.Sensors] // nil before SetSensors
}

// SetSensors supplies the measurements of the bucket and of the other disks. It is for package node.
func SetSensors(m *Member, s health.Sensors) {
	if m.prober == nil {
		return
	}
	m.prober.sensors.node.Store(&s)
}

// Delays implements health.Sensors.
func (s *sensors) Delays() (d health.Delays) {
	if node := s.node.Load(); node != nil {
		d = (*node).Delays()
	}
	d.Paused = s.pauses.Total(time.Now())
	d.DataDisk = s.group.stalledFor()
	return d
}

// Traffic implements health.Sensors.
func (s *sensors) Traffic() health.Traffic {
	if node := s.node.Load(); node != nil {
		return (*node).Traffic()
	}
	return health.Traffic{}
}

// TryBucket implements health.Sensors. A node that is still starting only reads.
func (s *sensors) TryBucket(ctx context.Context) error {
	if node := s.node.Load(); node != nil {
		return (*node).TryBucket(ctx)
	}
	_, _, err := s.group.config.Bucket.ReadRange(ctx, fragment.ClusterKey, 0, 1)
	return err
}

// TryRead implements health.Sensors.
func (s *sensors) TryRead(ctx context.Context) error {
	if node := s.node.Load(); node != nil {
		return (*node).TryRead(ctx)
	}
	return nil
}

// PauseTraffic implements health.Sensors.
func (s *sensors) PauseTraffic(ctx context.Context) (resume func()) {
	if node := s.node.Load(); node != nil {
		return (*node).PauseTraffic(ctx)
	}
	return func() {}
}

// stalledFor returns the age of the current write of the Raft log or of the current apply,
// whichever is older.
func (g *raftBackend) stalledFor() time.Duration {
	return max(g.logBusy.elapsed(), g.workBusy.elapsed())
}
