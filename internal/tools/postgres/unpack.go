package postgres

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

const (
	controlFile        = "global/pg_control"
	controlFilePending = "global/pg_control.wpd"
	labelFile          = "backup_label"
	// lostAndFound is in the top directory of an otherwise empty file system.
	lostAndFound = "lost+found"
	// syncsMax is how many files are synced at once. A file system commits them together.
	syncsMax = 16
)

// directory is a data directory that a restore fills, with the directories of its tablespaces.
type directory struct {
	data   *os.Root            // its name is absolute
	roots  map[string]*os.Root // by the name of the archive, also data
	spaces []Tablespace        // with their new paths
	group  bool                // the original let its group read, as after initdb -g
	buffer []byte
}

// makeDirectory creates the directories, which the caller has found to be unused.
func makeDirectory(dir string, spaces []Tablespace) (_ *directory, err error) {
	d := &directory{roots: map[string]*os.Root{}, spaces: spaces, buffer: make([]byte, chunkBytes)}
	paths := map[string]string{archiveFile: dir}
	for _, space := range spaces {
		paths[space.archive()] = space.Path
	}
	for archive, dir := range paths {
		if err = localdisk.MkdirAll(dir, 0o700); err == nil {
			err = os.Chmod(dir, 0o700) // PostgreSQL insists
		}
		if err == nil {
			d.roots[archive], err = os.OpenRoot(dir)
		}
		if err != nil {
			delete(d.roots, archive)
			return nil, errors.Join(err, d.close())
		}
	}
	d.data = d.roots[archiveFile]
	return d, nil
}

// clear empties the directories.
func (d *directory) clear() (err error) {
	for _, root := range d.roots {
		files, errList := os.ReadDir(root.Name())
		if !errors.Is(errList, fs.ErrNotExist) { // it was inside another one
			err = errors.Join(err, errList)
		}
		for _, file := range files {
			if file.Name() != lostAndFound || root == d.data {
				err = errors.Join(err, root.RemoveAll(file.Name()))
			}
		}
	}
	return err
}

func (d *directory) close() (err error) {
	for _, root := range d.roots {
		err = errors.Join(err, root.Close())
	}
	return err
}

// unpack writes a full backup and its increments. After an error it returns the backup that it was reading.
func (c *catalog) unpack(ctx context.Context, d *directory, chain []Backup, progress func(done, total int64)) (Backup, error) {
	var done, total int64
	for _, b := range chain {
		total += b.Bytes
	}
	for _, b := range chain {
		if err := c.readBackup(ctx, b, func(n int64) { done += n; progress(done, total) }, func(file string, content io.Reader) error {
			if file == manifestFile {
				return createFile(d.data, manifestFile, content, d.buffer)
			}
			if root := d.roots[file]; root != nil {
				return d.untar(root, content, b)
			}
			return nil // a tablespace that was dropped before a later increment
		}); err != nil {
			return b, err
		}
	}
	last := chain[len(chain)-1]
	for _, space := range d.spaces {
		if link := space.link(); space.Path != filepath.Join(d.data.Name(), link) {
			if err := d.data.Symlink(space.Path, link); err != nil {
				return last, err
			}
		}
	}
	if last.Parent != "" {
		return last, d.makeFull()
	}
	return last, nil
}

// untar unpacks the files and directories of one of b's archives. It makes no link, so nothing leaves root.
func (d *directory) untar(root *os.Root, archive io.Reader, b Backup) error {
	names := map[string]bool{".": true, lostAndFound: true}
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if err == io.EOF && b.Parent != "" {
			return d.removeOthers(root, names)
		} else if err == io.EOF {
			return nil
		} else if errors.Is(err, tar.ErrHeader) {
			return refuse(ErrGap, "take a new backup", "backup %s is damaged: %v", b.ID, err)
		} else if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		name := path.Clean(header.Name)
		switch name {
		case controlFile:
			name = controlFilePending
		case labelFile: // the server gives it the mode of the files that it creates
			d.group = header.Mode&0o040 != 0
		}
		switch whole, increment := wholeName(name); {
		case !filepath.IsLocal(name):
			err = refuse(ErrConflict, "", "the archive has the path %q, which leaves the directory", header.Name)
		case header.Typeflag == tar.TypeDir:
			err = root.MkdirAll(name, 0o700)
		case header.Typeflag == tar.TypeReg && increment && b.Parent != "":
			name, err = whole, applyIncrement(root, whole, files, header.Size, b.BlockSize)
		case header.Typeflag == tar.TypeReg:
			err = createFile(root, name, files, d.buffer)
		case header.Typeflag == tar.TypeSymlink && path.Dir(name) == tablespaceLinks:
			// It leads to the original's files. The WAL has any tablespace that was created during the backup.
		default:
			err = refuse(ErrConflict, "", "the archive's path %q is a link or a device, which could lead out of the directory", header.Name)
		}
		if err != nil {
			return err
		}
		if b.Parent != "" {
			names[name] = true
		}
	}
}

// removeOthers removes what an increment does not name, because the server has deleted it since the earlier backup.
func (d *directory) removeOthers(root *os.Root, names map[string]bool) error {
	others := slices.DeleteFunc(slices.Collect(maps.Values(d.roots)), func(other *os.Root) bool { return other == root })
	return fs.WalkDir(root.FS(), ".", func(name string, file fs.DirEntry, err error) error {
		full := filepath.Join(root.Name(), name)
		switch {
		case err != nil && name != lostAndFound:
			return err
		case file.IsDir() && (name == lostAndFound || slices.ContainsFunc(others, func(other *os.Root) bool { return other.Name() == full })):
			return fs.SkipDir
		case names[name] || slices.ContainsFunc(others, func(other *os.Root) bool { return strings.HasPrefix(other.Name(), full+"/") }):
			return nil
		}
		if err := root.RemoveAll(name); err != nil || !file.IsDir() {
			return err
		}
		return fs.SkipDir
	})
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

// finish sets the permissions and syncs everything. PostgreSQL does not start without its control
// file, so that gets its name last: a restore that was killed never looks finished.
func (d *directory) finish() error {
	var group errgroup.Group
	group.SetLimit(syncsMax)
	var err error
	for _, root := range d.roots {
		err = errors.Join(err, fs.WalkDir(root.FS(), ".", func(name string, file fs.DirEntry, err error) error {
			switch {
			case err != nil || file.Type() == fs.ModeSymlink:
				return err
			case name == lostAndFound && file.IsDir() && root != d.data:
				return fs.SkipDir
			case d.group && file.IsDir():
				err = root.Chmod(name, 0o750)
			case d.group:
				err = root.Chmod(name, 0o640)
			}
			group.Go(func() error { return syncPath(filepath.Join(root.Name(), name)) })
			return err
		}))
	}
	if err := errors.Join(err, group.Wait()); err != nil {
		return err
	}
	if err := d.data.Rename(controlFilePending, controlFile); err != nil {
		return err
	}
	return syncPath(filepath.Join(d.data.Name(), filepath.Dir(controlFile)))
}

func syncPath(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// modesIn returns the modes that PostgreSQL gives to new files and directories in a directory.
func modesIn(dir string) (file, directory fs.FileMode) {
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm() == 0o750 {
		return 0o640, 0o750
	}
	return 0o600, 0o700 // if dir is missing, the caller's next step says so
}
