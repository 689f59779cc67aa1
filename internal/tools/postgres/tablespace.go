package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/wpd-io/wpd/internal/base/errs"
)

const (
	// tablespaceLinks is where a data directory has a link to each tablespace.
	tablespaceLinks = "pg_tblspc"
	// ownTablespaces is where a restored data directory keeps the tablespaces that have no other place.
	ownTablespaces = "wpd_tablespaces"
	// createRecordBytesMax bounds the record of a CREATE TABLESPACE, whose path has less than 1 KiB.
	createRecordBytesMax = 2 << 10
)

// Tablespace is a tablespace and its directory.
type Tablespace struct {
	OID  uint32 `json:"oid"`
	Path string `json:"path"` // relative to the data directory only with allow_in_place_tablespaces
}

func (t Tablespace) archive() string { return fmt.Sprint(t.OID, ".tar") }
func (t Tablespace) link() string    { return fmt.Sprint(tablespaceLinks, "/", t.OID) }
func (t Tablespace) own(data string) string {
	return filepath.Join(data, ownTablespaces, fmt.Sprint(t.OID))
}

// TablespaceMap gives new directories by the original's. All paths are absolute and clean.
type TablespaceMap map[string]string

// firstFile returns the name of a file in a tablespace's directory. It is empty if dir is empty or missing.
func firstFile(dir string) (string, error) {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if file.Name() != lostAndFound {
			return file.Name(), nil
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return "", err
}

// place returns the tablespaces of a backup with the directories that a restore to data gives them.
// It refuses a directory that is in use.
func (m TablespaceMap) place(spaces []Tablespace, data string) ([]Tablespace, error) {
	for old, dir := range m {
		if file, err := firstFile(dir); err != nil {
			return nil, err
		} else if file != "" {
			return nil, refuse(ErrConflict, "give a new or empty directory", "--tablespace-map %s=%s: the directory is not empty: it has %q", old, dir, file)
		}
	}
	var placed []Tablespace
	for _, space := range spaces {
		old := filepath.Clean(space.Path)
		switch {
		case m[old] != "":
			space.Path = m[old]
		case !filepath.IsAbs(old):
			space.Path = filepath.Join(data, space.link())
		case filepath.Base(filepath.Dir(old)) == ownTablespaces:
			space.Path = space.own(data)
		default:
			space.Path = old
		}
		try := fmt.Sprintf("add --tablespace-map %s=DIR, with a new or empty directory", old)
		if file, err := firstFile(space.Path); err != nil {
			return nil, refuse(ErrConflict, try, "the directory of tablespace %d may be in use: %v", space.OID, err)
		} else if file != "" {
			return nil, refuse(ErrConflict, try, "directory %s of tablespace %d is in use: it has %q", space.Path, space.OID, file)
		}
		if sameDirectory(space.Path, data) || slices.ContainsFunc(placed, func(other Tablespace) bool { return sameDirectory(other.Path, space.Path) }) {
			return nil, refuse(ErrConflict, try, "tablespace %d would share directory %s", space.OID, space.Path)
		}
		placed = append(placed, space)
	}
	return placed, nil
}

func sameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return a == b || errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// NewTablespaces says where a recovering server puts the tablespaces that the WAL creates.
type NewTablespaces struct {
	DataDir string // absolute; if empty, the WAL is changed and nothing else
	Map     TablespaceMap
	// Reuse allows the original's directory if it is empty. A copy must not take it: the original may want it later.
	Reuse  bool
	Logger *slog.Logger
}

// makeLink gives a tablespace a directory that no other server uses, unless it has one.
func (n *NewTablespaces) makeLink(space Tablespace) error {
	if n.DataDir == "" {
		return nil
	}
	link := filepath.Join(n.DataDir, space.link())
	if _, err := os.Lstat(link); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, mode := modesIn(n.DataDir)
	dir := n.Map[filepath.Clean(space.Path)]
	if dir == "" && n.Reuse && filepath.Base(filepath.Dir(space.Path)) != ownTablespaces {
		dir = space.Path
	}
	why := errors.New("no --tablespace-map names it")
	if dir != "" {
		why = n.prepare(dir, mode)
	}
	if why != nil {
		dir = space.own(n.DataDir)
		n.Logger.Warn("a tablespace that was created after the backup goes into the data directory", "original", space.Path, "directory", dir, "reason", why)
		if err := errors.Join(os.MkdirAll(dir, mode), syncPath(filepath.Dir(dir)), syncPath(n.DataDir)); err != nil {
			return err
		}
	}
	if err := os.Symlink(dir, link); err != nil {
		return err
	}
	return syncPath(filepath.Dir(link))
}

// prepare creates a directory, or says why this server cannot have it.
func (n *NewTablespaces) prepare(dir string, mode fs.FileMode) error {
	links, err := os.ReadDir(filepath.Join(n.DataDir, tablespaceLinks))
	if err != nil {
		return err
	}
	for _, link := range links {
		if sameDirectory(filepath.Join(n.DataDir, tablespaceLinks, link.Name()), dir) {
			return nil // the WAL drops that tablespace first
		}
	}
	if file, err := firstFile(dir); err != nil {
		return err
	} else if file != "" {
		return fmt.Errorf("directory %s is in use: it has %q", dir, file)
	}
	return errors.Join(os.MkdirAll(dir, mode), os.Chmod(dir, mode), syncPath(filepath.Dir(dir)))
}

// removeUnusedLinks removes the links that makeLink made for WAL that recovery has not replayed.
func removeUnusedLinks(data string) error {
	dir := filepath.Join(data, tablespaceLinks)
	links, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, link := range links {
		path := filepath.Join(dir, link.Name())
		// A tablespace has a directory for the server's version. If its disk is missing, Stat fails.
		if _, err := os.Stat(path); err != nil || link.Type() != fs.ModeSymlink {
			continue
		}
		if file, err := firstFile(path); err != nil {
			return err
		} else if file == "" {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return syncPath(dir)
}

// tablespaceFilter is a writer that takes the path out of each CREATE TABLESPACE in the WAL. PostgreSQL has
// no setting against that path: it would link it, and write into the original's files. With an empty path,
// it uses the link that it finds, which the filter has made.
//
// A record can span two segments, so the filter wants pageBytesMax of WAL before and after [next, to).
type tablespaceFilter struct {
	*NewTablespaces
	out               io.Writer // no write to it crosses the end of a segment
	segment, pageSize Position
	next, to          Position // what out gets
	base              Position // of the buffer
	buffer            []byte
}

func (f *tablespaceFilter) Write(data []byte) (int, error) {
	f.buffer = append(f.buffer, data...)
	if len(f.buffer) < 8*pageBytesMax {
		return len(data), nil
	}
	if _, err := f.filter(); err != nil {
		return 0, err
	}
	keep := (f.base + Position(len(f.buffer)) - createRecordBytesMax - 2*segmentHeaderBytes).segmentStart(pageBytesMax)
	if err := f.emit(keep); err != nil {
		return 0, err
	}
	kept := copy(f.buffer, f.buffer[keep-f.base:])
	f.buffer = f.buffer[:kept]
	f.base = keep
	return len(data), nil
}

// finish writes the rest. The server must not get the first part of a record that the filter may have
// to change. If the WAL ends there, the record is erased. Otherwise the output stops before it.
func (f *tablespaceFilter) finish(endOfWAL bool) error {
	end := f.base + Position(len(f.buffer))
	if end <= f.next {
		return nil
	}
	undecided, err := f.filter()
	if err != nil {
		return err
	}
	if undecided != nil && endOfWAL {
		for _, piece := range undecided.pieces {
			clear(piece)
		}
	} else if undecided != nil {
		end = undecided.start
	}
	return f.emit(end)
}

// filter changes the records in the buffer. It returns the last one if that is cut off and may create a tablespace.
func (f *tablespaceFilter) filter() (undecided *walRecord, err error) {
	if f.pageSize == 0 {
		if f.pageSize, err = pageSizeOf(f.buffer[f.next-f.base:], f.next); err != nil {
			return nil, err
		}
	}
	for r := range walRecords(f.buffer, f.base, f.segment, f.pageSize) {
		_, known := r.header(recordManagerAt)
		if known && !r.is(managerTablespace, kindCreate) || r.start >= f.to {
			continue
		}
		if r.missing > 0 {
			return r, nil
		}
		whole, data := r.join()
		if len(data) <= 4 || data[4] == 0 || r.end <= f.next || recordCRC(whole) != le.Uint32(whole[recordCRCAt:]) {
			continue // the server refuses a record with a wrong checksum
		}
		path, _, _ := bytes.Cut(data[4:], []byte{0})
		if err := f.makeLink(Tablespace{le.Uint32(data), string(path)}); err != nil {
			return nil, err
		}
		clear(path)
		le.PutUint32(whole[recordCRCAt:], recordCRC(whole))
		for _, piece := range r.pieces {
			whole = whole[copy(piece, whole):]
		}
	}
	return nil, nil
}

// equalsFiltered reports whether data, which lies in one segment, is the stored WAL as tablespaceFilter
// changes it. A restored standby has that WAL, also once it is promoted.
func (c *catalog) equalsFiltered(ctx context.Context, w *storedWAL, at Position, data []byte) (bool, error) {
	var filtered bytes.Buffer
	start, end := at.segmentStart(c.segmentSize()), at+Position(len(data))
	reached, err := c.copyForRecovery(ctx, &filtered, w, start, end, FetchConfig{Tablespaces: &NewTablespaces{}})
	if reached < end && !errs.Has[*Error](err) {
		return false, err
	}
	return reached == end && bytes.HasSuffix(filtered.Bytes(), data), nil
}

func (f *tablespaceFilter) emit(end Position) error {
	for end = min(end, f.to); f.next < end; {
		to := min(end, f.next.segmentStart(f.segment)+f.segment)
		if _, err := f.out.Write(f.buffer[f.next-f.base : to-f.base]); err != nil {
			return err
		}
		f.next = to
	}
	return nil
}
