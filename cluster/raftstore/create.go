package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// makeBolt atomically creates an empty raft.db if there is none. bbolt writes a new file's
// first pages in place, and cannot open the file if a power loss interrupts that.
func makeBolt(dir string, syncDir func(string) error) error {
	name := filepath.Join(dir, BoltName)
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(name + ".tmp"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove what is left of an earlier start: %w", err)
	}
	db, err := bbolt.Open(name+".tmp", 0o600, &bbolt.Options{Timeout: boltLockTimeout}) // it syncs what it writes
	if err == nil {
		localdisk.InheritOwner(name + ".tmp")
		err = db.Close()
	}
	if err == nil {
		err = os.Rename(name+".tmp", name)
	}
	if err != nil {
		return fmt.Errorf("make %s: %w", BoltName, err)
	}
	return syncDir(dir)
}
