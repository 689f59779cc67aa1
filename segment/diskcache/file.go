package diskcache

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// A file is named <id in hex>.wpdcache. It holds the id, the CRC-32C of the data (little
// endian), and the data. The id inside exposes a file that stands under another's name.
// The cache owns exactly the regular files with such a name.
const (
	suffix     = ".wpdcache"
	idLen      = 16
	headerLen  = idLen + 4
	blockBytes = 4 << 10
)

// id is a hash of a scope and a key.
type id [idLen]byte

func idOf(scope, key string) id {
	sum := sha256.Sum256([]byte(scope + "\x00" + key))
	return id(sum[:idLen])
}

func (x id) name() string           { return hex.EncodeToString(x[:]) + suffix }
func (x id) path(dir string) string { return filepath.Join(dir, x.name()) }

func parseName(name string) (id, bool) {
	b, err := hex.DecodeString(strings.TrimSuffix(name, suffix))
	if err != nil || len(b) != idLen {
		return id{}, false
	}
	return id(b), id(b).name() == name
}

func header(x id, data []byte) []byte {
	return binary.LittleEndian.AppendUint32(x[:], fragment.Checksum(data))
}

// inBlocks is the space that a file of the given size takes on a usual file system.
func inBlocks(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }

// listFiles returns the cache's own files, the oldest first.
func listFiles(dir *os.File) ([]*entry, error) {
	type file struct {
		*entry
		written int64
	}
	var files []file
	for {
		infos, err := dir.Readdir(1024)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		for _, info := range infos {
			if id, ok := parseName(info.Name()); ok && info.Mode().IsRegular() {
				files = append(files, file{&entry{id: id, size: info.Size()}, info.ModTime().UnixNano()})
			}
		}
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.written, b.written) })
	entries := make([]*entry, len(files))
	for i, f := range files {
		entries[i] = f.entry
	}
	return entries, nil
}

// readFile returns the verified data of an entry.
func readFile(dir *os.Root, e *entry) ([]byte, error) {
	if e.size < headerLen || e.size > queueBytesMax {
		return nil, fmt.Errorf("no entry has %d bytes", e.size)
	}
	f, err := dir.Open(e.id.name())
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	b := make([]byte, e.size)
	if n, err := io.ReadFull(f, b); err != nil {
		return nil, fmt.Errorf("read %d of %d bytes: %w", n, e.size, err)
	}
	if !bytes.Equal(b[:headerLen], header(e.id, b[headerLen:])) {
		return nil, errors.New("its checksum or its id is wrong")
	}
	return b[headerLen:], nil
}

// disk holds the calls that change the directory, so that tests can make them fail.
type disk struct {
	mkdir  func(path string, perm fs.FileMode) error
	create func(dir *os.Root, name string) (io.WriteCloser, error)
	remove func(dir *os.Root, name string) error
}

var osDisk = disk{
	mkdir:  localdisk.MkdirAll,
	remove: (*os.Root).Remove,
	create: func(dir *os.Root, name string) (io.WriteCloser, error) {
		return localdisk.InheritOwnerOfFile(dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600))
	},
}

// writeFile writes a new file. After an error, created says whether a part of it exists.
func (d disk) writeFile(dir *os.Root, p pending) (created bool, err error) {
	f, err := d.create(dir, p.id.name())
	if err != nil {
		return false, err
	}
	if _, err = f.Write(header(p.id, p.data)); err == nil {
		_, err = f.Write(p.data)
	}
	return true, errors.Join(err, f.Close())
}

// removeFile deletes a regular file. Anything else under its name is not the cache's.
func (d disk) removeFile(dir *os.Root, name string) error {
	info, err := dir.Lstat(name)
	if err == nil && info.Mode().IsRegular() {
		err = d.remove(dir, name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
