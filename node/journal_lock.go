package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/segment/journal"
)

// lockJournals marks a node's journals as in use until it is closed, so that no recovery counts them.
func (n *Node) lockJournals(dir string) error {
	f, err := localdisk.InheritOwnerOfFile(os.OpenFile(filepath.Join(dir, journal.LockName), os.O_RDWR|os.O_CREATE, 0o600))
	if err != nil {
		return err
	}
	ok, err := localdisk.TryLock(f)
	if err == nil && !ok {
		err = fmt.Errorf("another process uses %s", dir)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	n.closers = append(n.closers, func(context.Context) error { return errors.Join(localdisk.Unlock(f), f.Close()) })
	return nil
}
