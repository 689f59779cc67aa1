package certs

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// ReloadEvery is how often, at most, files are read again.
	ReloadEvery = time.Second
	// fileBytesMax is several times the size of a system's bundle of authorities.
	fileBytesMax = 1 << 20
)

// reloader keeps the last valid value that was parsed from some files. It
// compares contents, not times, so it also follows a replaced symbolic link.
type reloader[T any] struct {
	paths  []string
	parse  func(contents [][]byte) (T, error)
	logger *slog.Logger
	once   bool // one of the paths is a pipe

	mu       sync.Mutex
	value    T
	contents [][]byte // of value
	checked  time.Time
	failure  string // the last one that was logged
}

// reloaded is a *reloader. If Source named that type, the compiler would compile its methods again in every package
// that can reach a Source.
type reloaded[T any] interface {
	get() T
	reload() error
}

func newReloader[T any](logger *slog.Logger, parse func([][]byte) (T, error), paths ...string) (reloaded[T], error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	r := &reloader[T]{paths: paths, parse: parse, logger: logger, checked: time.Now()}
	if _, err := r.load(); err != nil {
		return nil, err
	}
	r.once = slices.ContainsFunc(paths, func(path string) bool { return path != "" && !Rereadable(path) })
	return r, nil
}

// Follow returns a function that gives the last valid value that parse has made of some files. That function reads
// them again at most every [ReloadEvery], and is safe for concurrent use.
func Follow[T any](logger *slog.Logger, parse func(contents [][]byte) (T, error), paths ...string) (func() T, error) {
	r, err := newReloader(logger, parse, paths...)
	if err != nil {
		return nil, err
	}
	return r.get, nil
}

// get returns the current value. Files that are half replaced, or wrong, leave
// the previous value in use.
func (r *reloader[T]) get() T {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.checked) >= ReloadEvery {
		_ = r.reloadLocked() // it is logged
	}
	return r.value
}

// reload reads the files now.
func (r *reloader[T]) reload() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reloadLocked()
}

func (r *reloader[T]) reloadLocked() error {
	if r.checked = time.Now(); r.once {
		return nil
	}
	changed, err := r.load()
	switch {
	case err == nil:
		if r.failure = ""; changed {
			r.logger.Info("reloaded credentials", "files", r.paths)
		}
	case err.Error() != r.failure:
		r.failure = err.Error()
		r.logger.Warn("cannot reload credentials; the previous ones stay in use", "files", r.paths, "err", err)
	}
	return err
}

// Rereadable reports whether path is a regular file. A pipe, such as that of a shell's <(command),
// is empty the second time, or blocks.
func Rereadable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func (r *reloader[T]) load() (changed bool, err error) {
	contents, err := readFiles(r.paths...)
	if err != nil || slices.EqualFunc(contents, r.contents, bytes.Equal) {
		return false, err
	}
	value, err := r.parse(contents)
	if err != nil {
		return false, err
	}
	r.value, r.contents = value, contents
	return true, nil
}

// readFiles returns the content of each file, and nil for an empty path.
func readFiles(paths ...string) ([][]byte, error) {
	contents := make([][]byte, len(paths))
	for i, path := range paths {
		if path == "" {
			continue
		}
		var err error
		if contents[i], err = ReadFile(path); err != nil {
			return nil, err
		}
	}
	return contents, nil
}

// ReadFile reads a text file with credentials, however an editor has saved it, and refuses one
// that is far too large.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	return Read(f, path)
}

// Read is ReadFile for a stream, such as stdin. name is for its error.
func Read(r io.Reader, name string) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, fileBytesMax+1))
	if err == nil && len(content) > fileBytesMax {
		return nil, fmt.Errorf("%s is larger than %d bytes, so it holds no credentials", name, fileBytesMax)
	}
	return []byte(PlainText(content)), err
}
