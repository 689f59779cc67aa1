package postgres

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// backupReader reads the files of a backup's log, one after the other. Damage is an ErrGap.
type backupReader struct {
	log      *logView
	next     func() (wpd.Entry, error, bool)
	file     string // the one being read; Read returns io.EOF at its end
	owner    string // the file that data belongs to
	data     []byte
	err      error // io.EOF after the last entry
	entries  uint64
	bytes    int64
	progress func(n int64)
}

// newBackupReader begins at an entry. The caller must call stop.
func newBackupReader(ctx context.Context, log *logView, from, to wpd.LSN) (r *backupReader, stop func()) {
	next, stop := iter.Pull2(log.read(ctx, from, to, uint64(to-from)))
	return &backupReader{log: log, next: next, progress: func(int64) {}}, stop
}

// fill makes data non-empty, unless it returns an error.
func (r *backupReader) fill() error {
	for len(r.data) == 0 && r.err == nil {
		switch e, err, ok := r.next(); {
		case !ok:
			r.err = io.EOF
		case errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.DataLossError](err) || errs.Damaged(err):
			r.err = refuse(ErrGap, "take a new backup", "log %s is not whole: %v", r.log.name, err)
		case err != nil:
			r.err = err
		case len(e.Headers) == 0 || e.Headers[0].Key != fileHeader:
			r.err = refuse(ErrGap, "take a new backup", "entry %d of log %s names no file: another program wrote it", e.LSN, r.log.name)
		default:
			r.owner, r.data = string(e.Headers[0].Value), e.Data
			r.entries, r.bytes = r.entries+1, r.bytes+int64(len(e.Data))
			r.progress(int64(len(e.Data)))
		}
	}
	return r.err
}

func (r *backupReader) Read(p []byte) (int, error) {
	if err := r.fill(); err != nil {
		return 0, err
	}
	if r.owner != r.file {
		return 0, io.EOF
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// eachFile calls f for each file. It skips what f leaves unread.
func (r *backupReader) eachFile(f func(file string, content io.Reader) error) error {
	for r.fill() == nil {
		r.file = r.owner
		if err := f(r.file, r); err != nil {
			return err
		}
		for r.fill() == nil && r.owner == r.file {
			r.data = nil
		}
	}
	if r.err == io.EOF {
		return nil
	}
	return r.err
}

// readBackup reads all of b's own log, and calls f for each file: OID.tar for each tablespace, base.tar,
// and backup_manifest. It calls progress with the size of each entry. Damage is an ErrGap.
func (c *catalog) readBackup(ctx context.Context, b Backup, progress func(n int64), f func(file string, content io.Reader) error) error {
	log, err := c.openLog(ctx, baseLog(c.name, b.ID), b.Log)
	if err != nil {
		return err
	}
	r, stop := newBackupReader(ctx, log, 1, log.tail)
	defer stop()
	r.progress = progress
	if err := r.eachFile(f); err != nil {
		return err
	}
	if r.entries != b.Entries || r.bytes != b.Bytes {
		return refuse(ErrGap, "take a new backup", "log %s has %d entries of %d bytes; want %d of %d", log.name, r.entries, r.bytes, b.Entries, b.Bytes)
	}
	return nil
}

// fileAt returns the file that an entry of a backup's log belongs to.
func fileAt(ctx context.Context, log *logView, lsn wpd.LSN) (string, error) {
	r, stop := newBackupReader(ctx, log, lsn, min(lsn+1, log.tail))
	defer stop()
	if err := r.fill(); err != io.EOF {
		return r.owner, err
	}
	return "", refuse(ErrGap, "take a new backup", "log %s lacks entry %d", log.name, lsn)
}

// manifestStart returns the first entry of the manifest, which ends the log and is usually short.
func manifestStart(ctx context.Context, log *logView) (wpd.LSN, error) {
	low, high := wpd.LSN(1), log.tail-1 // low is not part of the manifest, and high is
	for step := wpd.LSN(1); high > low+1; step *= 2 {
		step = min(step, (high-low)/2)
		switch file, err := fileAt(ctx, log, high-step); {
		case err != nil:
			return 0, err
		case file == manifestFile:
			high -= step
		default:
			low = high - step
		}
	}
	return high, nil
}

// chain returns the backups that a restore of b unpacks: a full one, and the increments up to b.
func (c *catalog) chain(b Backup) ([]Backup, error) {
	chain := []Backup{b}
	for earlier := c.backups; chain[0].Parent != ""; {
		i := slices.IndexFunc(earlier, func(p Backup) bool { return p.ID == chain[0].Parent })
		if i < 0 {
			return nil, refuse(ErrGap, "take a new backup", "backup %s is an increment to backup %s, which was removed", chain[0].ID, chain[0].Parent)
		}
		chain, earlier = slices.Insert(chain, 0, earlier[i]), earlier[:i]
	}
	return chain, nil
}

// openBackup opens the log of a backup. It returns an ErrGap if the backup cannot be restored.
// It reads only the ends of logs, so it misses damage in between.
func (c *catalog) openBackup(ctx context.Context, b Backup) (log *logView, err error) {
	chain, err := c.chain(b)
	if err != nil {
		return nil, err
	}
	for _, part := range chain {
		if log, err = c.openLog(ctx, baseLog(c.name, part.ID), part.Log); err != nil {
			return nil, err
		}
		if _, err := fileAt(ctx, log, 1); err != nil {
			return nil, err
		}
	}
	if err := c.checkBackup(ctx, b); err != nil || b.Proof != nil {
		return log, err
	}
	if err = c.checkCheckpoint(ctx, log, b); errors.Is(err, errOtherWAL) {
		err = refuse(ErrGap, "take a new backup", "backup %s is of another server, such as a clone: its checkpoint is not in the stored WAL", b.ID)
	}
	return log, err
}
