package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// SumsName is the name of a checksum file. It has a line for each other file in or below its
// directory, with the checksum, length and name.
//
// Each snapshot has one, because Raft has no checksum for the snapshot's description, which
// lists the members.
//
// After a clean shutdown there is also one for all of Raft's files. bbolt treats a damaged
// meta page as an interrupted write and falls back to the previous one, and it has no
// checksums for a page's record count or for its free list. So damage could silently undo a
// vote or the end of the Raft log. Open removes this file before it changes anything. After a
// crash, only the checksums inside the files remain.
const SumsName = "SUM"

// writeSums writes a directory's checksum file.
func writeSums(dir string, noSync bool, syncDir func(string) error) error {
	lines, err := describe(dir)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, SumsName)
	write := WriteSynced
	if noSync {
		write = func(name string, b []byte) error {
			defer localdisk.InheritOwner(name)
			return os.WriteFile(name, b, 0o600)
		}
	}
	if err := write(name+".tmp", []byte(lines)); err != nil {
		return errors.Join(err, os.Remove(name+".tmp"))
	}
	if err := os.Rename(name+".tmp", name); err != nil || noSync {
		return err
	}
	return syncDir(dir)
}

// checkSums compares a directory's files with its checksum file, if it has one. Additional
// files are allowed, because a power loss can bring back deleted ones.
func checkSums(dir string) error {
	name := filepath.Join(dir, SumsName)
	want, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	have, err := describe(dir)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(want)) {
		if !strings.Contains("\n"+have, "\n"+line) {
			return fmt.Errorf("a file has changed by itself: %s says %.100q of it", name, line)
		}
	}
	return nil
}

// dropSums removes a directory's checksum file. It must run before any other file there
// changes.
func dropSums(dir string, noSync bool, syncDir func(string) error) error {
	err := os.Remove(filepath.Join(dir, SumsName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || noSync {
		return err
	}
	return syncDir(dir)
}

// describe returns the content of a directory's checksum file.
func describe(dir string) (string, error) {
	var lines strings.Builder
	own := filepath.Join(dir, SumsName)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasPrefix(path, own) {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		sum := crc32.New(castagnoli)
		n, err := io.Copy(sum, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		fmt.Fprintf(&lines, "%08x %d %s\n", sum.Sum32(), n, filepath.ToSlash(name))
		return err
	})
	return lines.String(), err
}

// WriteSynced writes a file and syncs it, but not its directory.
func WriteSynced(name string, b []byte) error {
	f, err := localdisk.InheritOwnerOfFile(os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600))
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
