package filebucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/uncleared"
)

// Bucket is a directory of objects. It makes one attempt at each operation and
// retries nothing. It is safe for concurrent use, also by several processes on
// one machine or, where link(2) and fsync work over it, on a network file
// system.
type Bucket struct {
	dirs  dirs
	known known
	disk  *disk // nil on the file system of OpenFS
}

// OpenFS opens a bucket in the directory root of fsys, which must exist. It does
// no I/O; a root that is missing fails the first operation.
func OpenFS(fsys FS, root string) *Bucket {
	return &Bucket{dirs: dirs{fs: fsys, root: root, open: make(map[string]*dir)}}
}

// Create stores the concatenation of parts under key if nothing is there. nil means that the object is durable. An
// error that wraps fs.ErrExist means that another object is there, and is durable. One that wraps [ErrKey] means that
// the key is invalid. After any other error the object may or may not exist, but is never partial. parts are not
// retained.
func (b *Bucket) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("create %q: %w", key, context.Cause(ctx))
	}
	return b.whileMounted(func() error { return b.create(ctx, key, parts) })
}

func (b *Bucket) create(ctx context.Context, key string, parts [][]byte) error {
	rel, name := split(key)
	d, err := b.dirs.get(rel, true)
	if err != nil {
		if notDir(err) {
			return &KeyError{key, "has a path prefix that is an object"}
		}
		return fmt.Errorf("create %q: %w", key, err)
	}
	defer b.dirs.put(d)
	id, err := b.link(ctx, d, name, parts)
	switch {
	case errors.Is(err, fs.ErrExist) && d.h.IsDir(name):
		return &KeyError{key, "is a path prefix of other objects"}
	case errors.Is(err, fs.ErrExist):
		if serr := d.settled(); serr != nil {
			return fmt.Errorf("create %q: it exists, perhaps not durably: %w", key, serr)
		}
		return fmt.Errorf("create %q: %w", key, err)
	case err != nil:
		// The directory may have been deleted, which file systems report in different ways. Make the next attempt open
		// its path again.
		b.dirs.forget(d)
		return fmt.Errorf("create %q: %w", key, err)
	}
	// A crash here leaves a complete object whose name may not survive a power loss. Any process that finds it syncs
	// the directory first.
	if err := d.sync(); err != nil {
		return fmt.Errorf("create %q: %w", key, err)
	}
	b.known.add(id)
	return nil
}

// link writes a durable file without a name, then names it. A crash before the
// last step leaves nothing in the bucket.
func (b *Bucket) link(ctx context.Context, d *dir, name string, parts [][]byte) (ID, error) {
	t, err := d.h.CreateTemp()
	if err != nil {
		return ID{}, fmt.Errorf("make a temporary file: %w", err)
	}
	defer t.Close() //nolint:errcheck // Sync has already made the content durable
	if err := t.Write(parts); err != nil {
		return ID{}, fmt.Errorf("write: %w", err)
	}
	if ctx.Err() != nil {
		return ID{}, context.Cause(ctx)
	}
	if err := t.Sync(); err != nil {
		return ID{}, fmt.Errorf("fsync: %w", err)
	}
	if ctx.Err() != nil {
		return ID{}, context.Cause(ctx)
	}
	return d.h.Link(t, name)
}

// ReadRange reads up to length bytes from offset on, and tells the size of the
// whole object. Bytes past the end do not exist: data is shorter or empty. data
// is the caller's. fs.ErrNotExist if there is no such object.
//
// The result is durable. If this process has neither created nor read the object before, it first fsyncs the directory,
// unless that is unchanged since its last fsync.
func (b *Bucket) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	if offset < 0 || length < 0 {
		return nil, 0, fmt.Errorf("read %s: negative range: offset %d, length %d", key, offset, length)
	}
	f, info, err := b.openDurable(ctx, key)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close() //nolint:errcheck // read only, so the error does not matter
	if offset >= info.Size || length == 0 {
		return []byte{}, info.Size, nil
	}
	data = uncleared.Bytes(int(min(length, info.Size-offset)))
	if n, err := readFull(ctx, f, offset, data); n < len(data) {
		return nil, 0, fmt.Errorf("read %s: %d bytes of %d at %d: %w", key, n, len(data), offset, err)
	}
	return data, info.Size, nil
}

// readFull fills data from an offset of a file. Bytes that are read only once bypass the page cache if they can.
func readFull(ctx context.Context, f File, offset int64, data []byte) (n int, err error) {
	read := func(r io.Reader) { n, err = storecall.ReadFull(ctx, r, data) }
	u, canBypass := f.(uncachedReader)
	if canBypass && storecall.IsReadOnce(ctx) && u.readUncached(offset, int64(len(data)), read) {
		return n, err
	}
	read(io.NewSectionReader(f, offset, int64(len(data))))
	return n, err
}

// openDurable opens an object whose existence is durable on return. The caller
// closes it.
func (b *Bucket) openDurable(ctx context.Context, key string) (File, Info, error) {
	f, info, err := b.openFile(ctx, key)
	if err != nil || b.known.has(info.ID) {
		return f, info, err
	}
	if err := b.whileMounted(func() error { return b.settle(key) }); err != nil {
		_ = f.Close() // read only, so the error does not matter
		return nil, Info{}, fmt.Errorf("read %s: not known to be durable: %w", key, err)
	}
	b.known.add(info.ID)
	return f, info, nil
}

// openFile opens an object that a power loss may still undo. The caller closes
// it.
func (b *Bucket) openFile(ctx context.Context, key string) (File, Info, error) {
	if err := CheckKey(key); err != nil {
		return nil, Info{}, err
	}
	if ctx.Err() != nil {
		return nil, Info{}, fmt.Errorf("read %s: %w", key, context.Cause(ctx))
	}
	var f File
	var info Info
	err := b.whileMounted(func() (err error) {
		f, info, err = b.openRegular(key)
		return err
	})
	if err != nil {
		if f != nil {
			_ = f.Close() // read only, so the error does not matter
		}
		return nil, Info{}, fmt.Errorf("read %s: %w", key, err)
	}
	return f, info, nil
}

// openRegular opens a key's file. Anything but a regular file counts as missing.
func (b *Bucket) openRegular(key string) (File, Info, error) {
	f, err := b.dirs.fs.Open(b.dirs.path(key))
	if err != nil {
		if notDir(err) {
			err = fs.ErrNotExist
		}
		return nil, Info{}, err
	}
	info, err := f.Stat()
	if err == nil && info.NotFile {
		err = fmt.Errorf("it is not a regular file: %w", fs.ErrNotExist)
	}
	if err != nil {
		_ = f.Close() // read only, so the error does not matter
		return nil, Info{}, err
	}
	return f, info, nil
}

// settle makes the directory entry of an object that was seen durable.
func (b *Bucket) settle(key string) error {
	rel, _ := split(key)
	d, err := b.dirs.get(rel, false)
	if err != nil {
		return err
	}
	defer b.dirs.put(d)
	return d.settled()
}

// Delete removes an object, durably. fs.ErrNotExist if there is none. Its
// directory stays.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return fmt.Errorf("delete %q: %w", key, context.Cause(ctx))
	}
	return b.whileMounted(func() error { return b.delete(key) })
}

func (b *Bucket) delete(key string) error {
	rel, name := split(key)
	d, err := b.dirs.get(rel, false)
	if err != nil {
		if notDir(err) {
			err = fs.ErrNotExist
		}
		return fmt.Errorf("delete %q: %w", key, err)
	}
	defer b.dirs.put(d)
	if d.h.IsDir(name) {
		return fmt.Errorf("delete %q: it is a directory: %w", key, fs.ErrNotExist)
	}
	if err := d.h.Remove(name); err != nil {
		return fmt.Errorf("delete %q: %w", key, err)
	}
	if err := d.sync(); err != nil {
		return fmt.Errorf("delete %q: %w", key, err)
	}
	return nil
}

// Close frees what the bucket holds open. Operations under way finish; later
// ones fail with [ErrClosed]. It may be called again.
func (b *Bucket) Close() error {
	err := b.dirs.close()
	if b.disk != nil {
		err = errors.Join(err, b.disk.close())
	}
	if err != nil {
		return fmt.Errorf("close file bucket %s: %w", b.dirs.root, err)
	}
	return nil
}

// isObject reports whether a key found on the disk is one that Create allows.
func isObject(key string) bool {
	return !strings.HasPrefix(key, reserved) && CheckKey(key) == nil
}
