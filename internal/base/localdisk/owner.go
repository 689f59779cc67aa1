package localdisk

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// What root creates goes to the owner and group of the directory that it is in. Otherwise a command under sudo would
// leave files that the service cannot use. For any other user, these functions change no owner.
//
// Each file changes its owner when it is created, because the service may be running, and the command may be killed.
// The process stays root, because it may need files that only root can read.
//
// A change that fails is a warning and no error: root can still use the file, and may be its only user.

// InheritOwner passes a file or directory that root has just created to the owner of its parent.
// It leaves symbolic links alone, and files that have several names.
func InheritOwner(path string) {
	if inheritsOwner() {
		warnOfOwner(path, give(path))
	}
}

// InheritOwnerAll is InheritOwner for a new directory and all that is in it.
func InheritOwnerAll(dir string) {
	if !inheritsOwner() {
		return
	}
	InheritOwner(dir)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if name != "." {
			InheritOwner(filepath.Join(dir, name))
		}
		return err
	})
	warnOfOwner(dir, err)
}

// InheritOwnerOfFile takes and returns the results of a call that may create a file, such as os.OpenFile. It calls InheritOwner
// if the file is empty. A file with content is not new, and keeps its owner.
func InheritOwnerOfFile(f *os.File, openErr error) (*os.File, error) {
	if openErr != nil || !inheritsOwner() {
		return f, openErr
	}
	info, err := f.Stat()
	if err == nil && info.Size() == 0 {
		err = give(f.Name())
	}
	warnOfOwner(f.Name(), err)
	return f, nil
}

// MkdirAll is os.MkdirAll, with InheritOwner for each directory that it creates.
func MkdirAll(path string, perm fs.FileMode) error {
	return InheritOwnerOfDirs(path, func() error { return os.MkdirAll(path, perm) })
}

// InheritOwnerOfDirs runs create, which makes a directory and its parents. It calls InheritOwner for those that were missing.
func InheritOwnerOfDirs(path string, create func() error) error {
	if !inheritsOwner() {
		return create()
	}
	missing := missingDirs(path)
	err := create()
	for _, dir := range slices.Backward(missing) {
		InheritOwner(dir)
	}
	return err
}

// ClosedToGroup returns the missing directories of path if this process is root's, and they would lie in a directory
// of root's to which its group may write. They would stay root's, and that group could not write to them.
func ClosedToGroup(path string) []string {
	missing := missingDirs(path)
	if os.Geteuid() != 0 || len(missing) == 0 {
		return nil
	}
	if !sharedByGroup(filepath.Dir(missing[len(missing)-1])) {
		return nil
	}
	return missing
}

// missingDirs returns path and its parents, up to the first that exists.
func missingDirs(path string) (missing []string) {
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	return missing
}

var inheritsOwner = sync.OnceValue(func() bool { return os.Geteuid() == 0 && keepsAccess() })

var ownerWarning sync.Once

// warnOfOwner reports only the first failure, because a file system that refuses one change refuses all.
func warnOfOwner(path string, err error) {
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return
	}
	ownerWarning.Do(func() {
		slog.Warn("new files stay root's, so their directory's owner may be unable to use them; run wpd as that user", "path", path, "err", err)
	})
}
