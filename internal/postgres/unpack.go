package postgres

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

const (
	controlFile        = "global/pg_control"
	controlFilePending = "global/pg_control.wpd"
	// syncsMax is how many files are synced at once. A file system commits them together.
	syncsMax = 16
)

// backupReader reads the files of a backup's log, one after the other.
type backupReader struct {
	next     func() (wpd.Entry, error, bool)
	file     string // the one being read; Read returns io.EOF at its end
	owner    string // the file that data belongs to
	data     []byte
	entries  uint64
	bytes    int64
	progress func(done int64)
}

func (r *backupReader) Read(p []byte) (int, error) {
	for len(r.data) == 0 {
		e, err, ok := r.next()
		if !ok {
			return 0, io.EOF
		}
		if err != nil {
			return 0, err
		}
		if len(e.Headers) == 0 || e.Headers[0].Key != fileHeader {
			return 0, refuse(ErrConflict, "", "entry %d names no file: another program wrote it", e.LSN)
		}
		r.owner, r.data = string(e.Headers[0].Value), e.Data
		r.entries, r.bytes = r.entries+1, r.bytes+int64(len(e.Data))
		r.progress(r.bytes)
	}
	if r.owner != r.file {
		return 0, io.EOF
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// unpackBackup writes the archive's files and the manifest.
func unpackBackup(ctx context.Context, root *os.Root, log *logView, b Backup, progress func(done, total int64)) error {
	next, stop := iter.Pull2(log.read(ctx, 1, log.tail, 0))
	defer stop()
	r := &backupReader{next: next, file: archiveFile, progress: func(done int64) { progress(done, b.Bytes) }}
	if err := untar(root, r); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	r.file = manifestFile
	if err := createFile(root, manifestFile, r, nil); err != nil {
		return err
	}
	if r.entries != b.Entries || r.bytes != b.Bytes {
		return refuse(ErrGap, "take a new backup", "log %s has %d entries of %d bytes; want %d of %d", log.name, r.entries, r.bytes, b.Entries, b.Bytes)
	}
	return nil
}

// untar unpacks files and directories. A backup without tablespaces has nothing else.
func untar(root *os.Root, archive io.Reader) error {
	buffer := make([]byte, chunkBytes)
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		name := path.Clean(header.Name)
		if name == controlFile {
			name = controlFilePending
		}
		switch {
		case !filepath.IsLocal(name):
			err = refuse(ErrConflict, "", "the archive has the path %q, which leaves the directory", header.Name)
		case header.Typeflag == tar.TypeDir:
			err = root.MkdirAll(name, 0o700)
		case header.Typeflag == tar.TypeReg:
			err = createFile(root, name, files, buffer)
		default:
			err = refuse(ErrConflict, "", "the archive's path %q is a link or a device, which could lead out of the directory", header.Name)
		}
		if err != nil {
			return err
		}
	}
}

func createFile(root *os.Root, name string, content io.Reader, buffer []byte) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// The wrappers hide ReadFrom and WriteTo, which would copy in small pieces.
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, struct{ io.Reader }{content}, buffer)
	return errors.Join(err, f.Close())
}

func syncTree(root *os.Root) error {
	var group errgroup.Group
	group.SetLimit(syncsMax)
	err := fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil {
			group.Go(func() error { return syncPath(root, name) })
		}
		return err
	})
	return errors.Join(err, group.Wait())
}

func syncPath(root *os.Root, name string) error {
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
