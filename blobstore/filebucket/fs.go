package filebucket

import (
	"io"
	"time"
)

// FS is what a bucket needs of a file system. Paths are absolute or relative as
// the bucket's directory was given, with "/" between parts. Errors satisfy
// errors.Is with fs.ErrNotExist, fs.ErrExist and syscall.ENOTDIR where these
// apply. All methods may be called at the same time.
type FS interface {
	// OpenDir opens an existing directory.
	OpenDir(path string) (Dir, error)
	// Mkdir makes one directory, whose parent exists. Not durable before the
	// parent's Sync.
	Mkdir(path string) error
	// ReadDir calls each for every entry, in any order, until it returns
	// false. Entries that are neither files nor directories are left out.
	// Symbolic links count as what they point to.
	ReadDir(path string, each func(name string, isDir bool) bool) error
	// Open opens a file for reading.
	Open(path string) (File, error)
}

// Dir is an open directory. It stays the same directory when its path comes to
// mean another one.
type Dir interface {
	// CreateTemp makes an empty file without a name in the bucket, on the
	// file system of this directory.
	CreateTemp() (Temp, error)
	// Link names a file from this directory's CreateTemp, and returns the file's identity as Stat will report it. It
	// fails with fs.ErrExist if any entry has the name. The name is not durable before Sync.
	Link(t Temp, name string) (ID, error)
	// Remove takes a file's name away. Not durable before Sync.
	Remove(name string) error
	// IsDir reports whether the name exists and is a directory.
	IsDir(name string) bool
	// ModTime is the time of the last change of the directory's entries, by
	// the file system's clock and with its granularity.
	ModTime() (time.Time, error)
	// Sync makes durable all that Link, Remove and Mkdir had done in this
	// directory before Sync was called.
	Sync() error
	// Close frees the handle.
	Close() error
}

// Temp is a file being written, by one goroutine.
type Temp interface {
	// Write appends the parts; it neither changes nor keeps them.
	Write(parts [][]byte) error
	// Sync makes the content durable.
	Sync() error
	// Close frees the handle, and the file if it has not been linked.
	Close() error
}

// File is a file open for reading.
type File interface {
	io.ReaderAt
	Stat() (Info, error)
	Close() error
}

// uncachedReader is a File that can bypass the page cache.
type uncachedReader interface {
	// readUncached calls read with a reader of a range, and reports whether it did. The file can then only be closed.
	readUncached(offset, length int64, read func(io.Reader)) bool
}

// Info is what a bucket wants to know of a file.
type Info struct {
	// Size in bytes.
	Size int64
	// NotFile is set for a directory, and for whatever else is not a
	// regular file.
	NotFile bool
	// ID tells this file from all others.
	ID ID
}

// ID identifies a file among all that exist or existed on its file system, for practical purposes. It is the inode
// number and the inode's change time in ns, which linking sets. Two opens of an unchanged file give the same ID. The
// zero ID means that the file system provides none.
type ID struct {
	Inode  uint64
	Change int64
}
