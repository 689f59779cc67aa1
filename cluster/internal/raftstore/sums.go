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
)

// SumsName is a file that says what the others in its directory are like: a line for
// each, of checksum, length and name.
//
// There is one in each snapshot, since raft has no checksum for its description, which
// names the members. And there is one for all of raft's files while the node is down, if
// it was stopped in good order: bbolt takes a damaged head for a write that was
// interrupted, and goes on with the one before, and neither the number of records of a page
// nor its list of free pages has a checksum. So something that was promised could be
// gone without a trace: a vote, or the end of the raft log. That file is removed before
// anything else is changed; after a crash, the checksums within the files are all there is.
const SumsName = "SUM"

// noteSums writes that file of a directory.
func noteSums(dir string, noSync bool, syncDir func(string) error) error {
	lines, err := describe(dir)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, SumsName)
	write := WriteSynced
	if noSync {
		write = func(name string, b []byte) error { return os.WriteFile(name, b, 0o600) }
	}
	if err := write(name+".tmp", []byte(lines)); err != nil {
		return errors.Join(err, os.Remove(name+".tmp"))
	}
	if err := os.Rename(name+".tmp", name); err != nil || noSync {
		return err
	}
	return syncDir(dir)
}

// checkSums holds the files of a directory against what theirs says, if there is one.
// Others may be there, too: a power loss can bring back what was removed.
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

// dropSums removes that file before the others are changed.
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

// describe returns the lines for a directory, and all below it.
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
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
