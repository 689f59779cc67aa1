package postgres

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd"
)

// prefetchBytes is how much WAL one call reads ahead. PostgreSQL starts a process for each
// segment, which would otherwise connect, read the catalog and search the log every time.
const prefetchBytes = 256 << 20

// prefetchSuffix marks the files that Fetch has read ahead. No others are ever removed.
const prefetchSuffix = ".wpd"

// FetchConfig says which file PostgreSQL wants, and where.
type FetchConfig struct {
	Name string // of the database
	File string // a segment or a history file
	Path string // where to write it
	// PrefetchDir receives the whole segments that follow File. Empty means no prefetch.
	PrefetchDir string
	// AcceptGap takes a gap for the end of the WAL.
	AcceptGap bool
	// Tablespaces, if set, keeps a recovering server away from the paths in the WAL, which is changed for that.
	Tablespaces *NewTablespaces
}

// Fetch writes a file as the server had it. The last segment is padded with zeros.
// It returns ErrNoFile only if the file does not exist, and leaves no file after an error.
func Fetch(ctx context.Context, source Source, cfg FetchConfig) error {
	file, err := parseFileName(cfg.File)
	if err != nil {
		return err
	}
	c, err := openCatalog(ctx, source, cfg.Name)
	if err != nil {
		return err
	}
	t := c.timeline(file.timeline)
	if file.history {
		if t == nil || t.ID == 1 {
			return ErrNoFile
		}
		return writeFile(cfg.Path, func(f *os.File) error { _, err := f.Write(t.History); return err })
	}
	size := c.segmentSize()
	if Position(file.low)*size >= 1<<32 {
		return refuse(wpd.ErrInvalid, "", "%s is no name of a segment of %d bytes", cfg.File, size)
	}
	start := Position(file.high)<<32 + Position(file.low)*size
	if t == nil {
		if start < c.knownEnd(file.timeline) && !cfg.AcceptGap {
			return c.gapError(file.timeline, start, nil)
		}
		return ErrNoFile
	}
	if start+size <= t.parent().end {
		return ErrNoFile // the timeline begins in a later segment
	}
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return err
	}
	if start >= w.end && !w.incomplete {
		return ErrNoFile
	}
	return c.fetchSegment(ctx, w, start, cfg)
}

func (c *catalog) fetchSegment(ctx context.Context, w *storedWAL, start Position, cfg FetchConfig) error {
	size := c.segmentSize()
	to := min(start+size, w.end)
	if w.incomplete {
		to = start + size // so that the missing bytes are an error, not padding
	}
	if cfg.PrefetchDir != "" {
		to = max(to, min(start+prefetchBytes, w.end).segmentStart(size))
	}
	return writeFile(cfg.Path, func(f *os.File) error {
		out := &segmentWriter{wanted: f, dir: cfg.PrefetchDir, timeline: w.ID, size: size, first: start, next: start}
		end, err := c.copyForRecovery(ctx, out, w, start, to, cfg)
		switch {
		case end >= start+size:
			return nil // an error of the prefetch comes up again if PostgreSQL asks for that segment
		case errors.Is(err, ErrGap) && cfg.AcceptGap && end == start:
			return ErrNoFile
		case err != nil && !(errors.Is(err, ErrGap) && cfg.AcceptGap):
			return err
		}
		if err := out.flush(); err != nil {
			return err
		}
		return f.Truncate(int64(size))
	})
}

// copyForRecovery is copyWAL from the start of a segment, through a tablespaceFilter if cfg asks for one.
func (c *catalog) copyForRecovery(ctx context.Context, out io.Writer, w *storedWAL, start, to Position, cfg FetchConfig) (Position, error) {
	if cfg.Tablespaces == nil {
		return c.copyWAL(ctx, out, w, start, to)
	}
	f := &tablespaceFilter{NewTablespaces: cfg.Tablespaces, out: out, segment: c.segmentSize(), next: start, to: to, base: start - min(start, pageBytesMax)}
	beyond := to + pageBytesMax
	if !w.incomplete {
		beyond = min(beyond, w.end)
	}
	end, err := c.copyWAL(ctx, f, w, f.base, beyond)
	if errors.Is(err, ErrGap) && end < start { // recovery begins in this segment
		f.base, f.buffer = start, nil
		_, err = c.copyWAL(ctx, f, w, start, beyond)
	}
	if err == nil || errors.Is(err, ErrGap) {
		if err := f.finish(err == nil || cfg.AcceptGap); err != nil {
			return f.next, err
		}
	}
	return f.next, err
}

// writeFile creates a file, and removes it if fill fails.
func writeFile(path string, fill func(*os.File) error) error {
	mode, _ := modesIn(filepath.Dir(path))
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(f), f.Close()); err != nil {
		_ = os.Remove(path) // the first error is the one to report
		return err
	}
	return nil
}

// segmentWriter splits WAL into segments. The first goes to the wanted file, and the others to
// the prefetch directory. No write crosses the end of a segment, because no entry does.
type segmentWriter struct {
	wanted      io.Writer
	dir         string
	timeline    uint32
	size        Position
	first, next Position
	buffer      bytes.Buffer
}

func (s *segmentWriter) Write(data []byte) (int, error) {
	if s.buffer.Cap() == 0 {
		s.buffer.Grow(int(min(s.size, prefetchBytes)))
	}
	s.buffer.Write(data)
	s.next += Position(len(data))
	if s.next%s.size != 0 {
		return len(data), nil
	}
	if s.next == s.first+s.size {
		return len(data), s.flush()
	}
	defer s.buffer.Reset()
	_, mode := modesIn(filepath.Dir(s.dir))
	if err := os.MkdirAll(s.dir, mode); err != nil {
		return 0, err
	}
	// The file gets its name only when it is synced. After a crash, PostgreSQL would take
	// a partly written one for the end of the WAL.
	path := filepath.Join(s.dir, segmentName(s.timeline, s.next-s.size, s.size))
	if err := writeFile(path+".partial"+prefetchSuffix, func(f *os.File) error {
		_, err := f.Write(s.buffer.Bytes())
		return errors.Join(err, f.Sync())
	}); err != nil {
		return 0, err
	}
	return len(data), os.Rename(path+".partial"+prefetchSuffix, path+prefetchSuffix)
}

func (s *segmentWriter) flush() error {
	_, err := s.buffer.WriteTo(s.wanted)
	return err
}

// TakePrefetched moves a segment that Fetch has read ahead into place, and reports whether it did.
// It removes the files that recovery has passed.
func TakePrefetched(cfg FetchConfig) (bool, error) {
	if file, err := parseFileName(cfg.File); err != nil || file.history || cfg.PrefetchDir == "" {
		return false, err
	}
	files, err := os.ReadDir(cfg.PrefetchDir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	taken := false
	for _, file := range files {
		segment, _, _ := strings.Cut(file.Name(), ".")
		if !strings.HasSuffix(file.Name(), prefetchSuffix) || !walFile.MatchString(segment) {
			continue
		}
		path := filepath.Join(cfg.PrefetchDir, file.Name())
		if file.Name() == cfg.File+prefetchSuffix && os.Rename(path, cfg.Path) == nil {
			taken = true
		} else if segment == cfg.File || segment[8:] < cfg.File[8:] {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return taken, err
}
