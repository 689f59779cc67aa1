package cluster

import (
	"fmt"
	"os"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// dirPollInterval is how often a waiting write looks whether the data directory is back.
const dirPollInterval = 100 * time.Millisecond

// check returns a *localdisk.GoneError while the directory is not at its path. Any other error is final.
func (d *dataDir) check() error {
	if d == nil || d.held == nil {
		return nil
	}
	h, err := d.held.Handle()
	if err != nil {
		return fmt.Errorf("the data directory is unavailable: %w", err)
	}
	// Raft's store and the lock are still open on the old device.
	if !os.SameFile(h.Info, d.opened) {
		return fmt.Errorf("data directory %s was mounted again from another device: start the node again", d.path)
	}
	return nil
}

// writeInDir runs a write of Raft's store, which must count only if the next start can find it.
// While the data directory is not at its path, the write waits, as on a disk that hangs. An error
// would stop the node, and its supervisor would start a new one on the bare mount point.
func (g *raftBackend) writeInDir(write func() error) error {
	if err := g.awaitDir(); err != nil {
		return err
	}
	if err := g.config.Write(write); err != nil {
		return err
	}
	return g.awaitDir()
}

// awaitDir waits until the data directory is at its path, or the member closes.
func (g *raftBackend) awaitDir() error {
	for {
		err := g.dir.check()
		if !errs.Has[*localdisk.GoneError](err) {
			return err
		}
		select {
		case <-time.After(dirPollInterval):
		case <-g.closing:
			return err
		}
	}
}

// checkDataDir reports whether the member's data directory is at its path, and updates Member.space.
func checkDataDir(m *Member) bool {
	var err error
	if m.group != nil {
		err = m.group.dir.check()
	}
	switch {
	case err == nil:
		if m.space.gone.Swap(nil) != nil {
			m.logger.Warn("the data directory is back", "dir", m.config.Dir)
		}
	case !errs.Has[*localdisk.GoneError](err):
		m.fail(err)
	case m.space.gone.Swap(&err) == nil:
		m.logger.Error("this node takes no writes until its data directory is back", "err", err)
	}
	return err == nil
}
