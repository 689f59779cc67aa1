package cluster

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

const (
	// spaceInterval is how often the free disk space is checked.
	spaceInterval = time.Second
	// A node accepts writes again only when MinFree/spaceSlack more than MinFree is free, so
	// that it does not flap.
	spaceSlack = localdisk.ResumeShare
)

// SpaceError means that the data directory's disk is nearly full. A full disk would stop the
// node. So until space is freed, it accepts no writes and leads only if no other voter can.
type SpaceError struct {
	Dir       string
	Free, Min uint64 // bytes
}

func (e *SpaceError) Error() string {
	return fmt.Sprintf("the disk of the data directory %s is nearly full: %d bytes are free, fewer than %d: free space on it", e.Dir, e.Free, e.Min)
}

// space is the result of the last check of the data directory's disk.
type space struct {
	low     atomic.Pointer[SpaceError] // nil while there is enough space
	gone    atomic.Pointer[error]      // nil while the directory is at its path
	unknown bool                       // the last check failed; only checkSpace uses it
}

// Space returns a *SpaceError while the data directory's disk is nearly full, another error while the
// directory is unmounted, moved or replaced, and otherwise nil. A failed check leaves the result unchanged.
func (m *Member) Space() error {
	if err := m.space.gone.Load(); err != nil {
		return *err
	}
	if e := m.space.low.Load(); e != nil {
		return e
	}
	return nil
}

// openSpace checks the free space once, and starts watchSpace.
func (m *Member) openSpace() {
	if m.config.FreeSpace == nil {
		return
	}
	m.checkSpace()
	m.spawn(m.watchSpace)
}

// watchSpace checks the free space until the member closes or fails. While space is low, it
// tries to transfer leadership away.
func (m *Member) watchSpace() {
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-m.failed:
			return
		case <-m.closing:
			return
		}
		reason := "this leader's data directory is gone"
		if checkDataDir(m) {
			m.checkSpace()
			reason = "this leader's disk is nearly full"
		}
		if m.Space() != nil && m.config.networked() && m.leads() {
			m.stepAside(reason)
		}
	}
}

// checkSpace measures the free space and updates Member.space.
func (m *Member) checkSpace() {
	s := &m.space
	free, err := m.config.FreeSpace(m.config.Dir)
	if err != nil {
		if !s.unknown {
			s.unknown = true
			m.logger.Warn("cannot measure the free space on the data directory's disk", "dir", m.config.Dir, "err", err)
		}
		return
	}
	s.unknown = false
	m.metrics.free.Set(float64(free))
	least := uint64(m.config.MinFree)
	wasLow := s.low.Load() != nil
	switch {
	case free < least:
		shortage := &SpaceError{Dir: m.config.Dir, Free: free, Min: least}
		s.low.Store(shortage)
		if !wasLow {
			m.metrics.short.Set(1)
			m.logger.Error("this node takes no writes until disk space is freed", "err", shortage)
		}
	case wasLow && free >= least+least/spaceSlack:
		s.low.Store(nil)
		m.metrics.short.Set(0)
		m.logger.Warn("this node takes writes again: the disk of the data directory has free space", "dir", m.config.Dir, "free", free)
	case wasLow:
		s.low.Store(&SpaceError{Dir: m.config.Dir, Free: free, Min: least + least/spaceSlack})
	}
}
