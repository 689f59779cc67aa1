package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/largevalue"
)

const (
	// chunkBytes is the most data in one entry. With its header, it is below a log's default limit.
	chunkBytes = 512 << 10
	// backupInFlight bounds the memory of a backup.
	backupInFlight = 32 << 20
	// receiverWait is how long a backup waits for a receiver that stores nothing.
	receiverWait = 30 * time.Second
	// cleanupWait bounds the removal of a failed backup.
	cleanupWait = 10 * time.Second

	// badPagesMax bounds the warnings that the catalog keeps for one backup.
	badPagesMax = 100
	// The SQLSTATE codes with which BASE_BACKUP reports wrong checksums, and missing summaries of the WAL.
	codeCorrupted = "XX001"
	codeNotReady  = "55000"

	backupIDLayout = "20060102T150405.000Z"

	// fileHeader says which file an entry of a backup continues: one of these, or a tablespace's archive.
	fileHeader   = "file"
	archiveFile  = "base.tar"
	manifestFile = "backup_manifest"
)

// dataPath finds a path that a restore needs in the server's warning about a symbolic link that it skips.
// The rest of that warning is translated.
var dataPath = regexp.MustCompile(`\./(base|global|pg_xact|pg_multixact|pg_commit_ts|pg_twophase|pg_logical|pg_tblspc)([^\w.-]|$)|/PG_\d+_\d+`)

// BackupConfig configures TakeBackup.
type BackupConfig struct {
	Name string // of the database
	DSN  DSN
	Log  wpd.LogConfig
	// Incremental stores only the blocks that have changed since the newest backup.
	Incremental bool
	// AcceptBadPages lets the backup finish although the server finds pages with wrong checksums.
	AcceptBadPages bool
	// Progress gets the bytes copied so far, and the server's estimate of all.
	Progress func(done, total int64)
	Logger   *slog.Logger
}

// TakeBackup stores a base backup. A receiver must be running, because the backup is only
// recorded once the WAL up to its end is stored, and is proven to be this server's.
func TakeBackup(ctx context.Context, client *wpd.Client, cfg BackupConfig) (*Backup, error) {
	b, err := takeBackup(ctx, client, cfg)
	if errors.Is(err, errOtherWAL) {
		err = otherServer(cfg.Name)
	}
	return b, err
}

func takeBackup(ctx context.Context, client *wpd.Client, cfg BackupConfig) (*Backup, error) {
	s, err := cfg.DSN.connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer s.close()
	c, err := awaitTimeline(ctx, client, cfg.Name, s)
	if err != nil {
		return nil, err
	}
	// A clone would get the lock below on its own server, and remove the original's running backup.
	if err := c.checkServerWAL(ctx, s); err != nil {
		return nil, err
	}
	// A temporary slot is a lock that ends with the connection. While this process has it,
	// every unfinished backup is an interrupted one.
	_, err = s.row(ctx, 1, "CREATE_REPLICATION_SLOT "+slotName("wpdbackup_", cfg.Name)+" TEMPORARY PHYSICAL")
	if sqlState(err) == codeDuplicate {
		return nil, refuse(ErrConflict, "wait until it has ended", "another backup of database %s is running", cfg.Name)
	}
	if err != nil {
		return nil, err
	}
	if _, err := removeUnfinished(ctx, client, cfg.Name, func(wpd.LogInfo) bool { return true }); errors.Is(err, wpd.ErrNotAllowed) {
		cfg.Logger.Warn("an interrupted backup remains until wpd pg expire removes it", "error", err)
	} else if err != nil {
		return nil, err
	}

	b := &Backup{ID: time.Now().UTC().Format(backupIDLayout)}
	if cfg.Incremental {
		if err := c.prepareIncrement(ctx, s, b, cfg.Logger); err != nil {
			return nil, err
		}
	}
	total, err := startBackup(ctx, s, b)
	if b.Parent != "" && sqlState(err) == codeNotReady {
		return nil, refuse(ErrConflict, "take a full backup; summarize_wal must stay on from then on, and wal_summary_keep_time must cover the time between backups",
			"the server cannot tell what has changed since backup %s: %v", b.Parent, err)
	} else if err != nil {
		return nil, err
	}
	log, err := c.createLog(ctx, client, baseLog(cfg.Name, b.ID), cfg.Log)
	if err != nil {
		return nil, err
	}
	b.Log = log.ID()
	if err = c.storeBackup(ctx, s, log, b, total, cfg); err == nil {
		err = awaitWAL(ctx, client, c, b)
	}
	if err == nil {
		_, err = updateCatalog(ctx, client, cfg.Name, func(c *catalog) (*record, error) { return b.record(), c.checkNewBackup(ctx, *b) })
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupWait)
		defer cancel()
		if _, err := removeUnfinished(ctx, client, cfg.Name, func(info wpd.LogInfo) bool { return info.ID == b.Log }); err != nil {
			cfg.Logger.Warn("the unfinished backup remains until the next backup removes it", "log", log.Name(), "error", err)
		}
		return nil, err
	}
	return b, nil
}

// awaitTimeline returns the catalog once it has the server's timeline. The receiver may just be starting.
func awaitTimeline(ctx context.Context, client *wpd.Client, name string, s *server) (*catalog, error) {
	for deadline := time.Now().Add(receiverWait / 3); ; {
		c, err := openCatalog(ctx, ClientSource(client), name)
		if err == nil {
			if err := c.admit(s); err != nil || c.newest().ID == s.timeline.ID {
				return c, err
			}
			err = refuse(wpd.ErrUnavailable, "start wpd pg receive", "database %s does not have the server's timeline %d yet", name, s.timeline.ID)
		} else if !errors.Is(err, wpd.ErrNotFound) {
			return nil, err
		}
		if time.Now().After(deadline) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, err
		}
	}
}

// backupRows reads one result set of BASE_BACKUP, whose rows have at least n columns.
// Package pglogrepl has such functions too, but they truncate the size of the backup to 8 bits.
func backupRows(ctx context.Context, s *server, n int) (rows [][]string, err error) {
	for {
		message, err := s.conn.ReceiveMessage(ctx)
		if err != nil {
			return nil, fmt.Errorf("BASE_BACKUP: %w", err)
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return nil, fmt.Errorf("BASE_BACKUP: %w", pgconn.ErrorResponseToPgError(m))
		case *pgproto3.DataRow:
			row := make([]string, max(n, len(m.Values)))
			for i, value := range m.Values {
				row[i] = string(value)
			}
			rows = append(rows, row)
		case *pgproto3.CommandComplete:
			if len(rows) == 0 && n > 0 {
				return nil, errors.New("BASE_BACKUP: the server returned no row")
			}
			return rows, nil
		}
	}
}

// backupPosition reads the start or the end of a backup.
func backupPosition(ctx context.Context, s *server) (Position, uint32, error) {
	rows, err := backupRows(ctx, s, 2)
	if err != nil {
		return 0, 0, err
	}
	p, err := ParsePosition(rows[0][0])
	timeline, errTimeline := strconv.ParseUint(rows[0][1], 10, 32)
	return p, uint32(timeline), errors.Join(err, errTimeline)
}

// startBackup returns the server's estimate of the size.
func startBackup(ctx context.Context, s *server, b *Backup) (total int64, err error) {
	options := "PROGRESS, CHECKPOINT 'fast', WAIT false, MANIFEST 'yes'"
	if b.Parent != "" {
		options += ", INCREMENTAL"
	}
	if err := s.send(&pgproto3.Query{String: "BASE_BACKUP (LABEL 'wpd " + b.ID + "', " + options + ")"}); err != nil {
		return 0, err
	}
	if b.Start, b.Timeline, err = backupPosition(ctx, s); err != nil {
		return 0, err
	}
	spaces, err := backupRows(ctx, s, 3)
	if err != nil {
		return 0, err
	}
	for _, row := range spaces {
		kib, err := strconv.ParseInt(row[2], 10, 64)
		total += kib << 10
		if err == nil && row[0] != "" { // the data directory has no OID
			var oid uint64
			oid, err = strconv.ParseUint(row[0], 10, 32)
			b.Tablespaces = append(b.Tablespaces, Tablespace{uint32(oid), row[1]})
		}
		if err != nil {
			return 0, fmt.Errorf("BASE_BACKUP: the list of tablespaces: %w", err)
		}
	}
	return total, nil
}

// storeBackup copies the archives and the manifest to the log, and completes b.
func (c *catalog) storeBackup(ctx context.Context, s *server, log *wpd.Log, b *Backup, total int64, cfg BackupConfig) (err error) {
	w, err := log.Writer(ctx, wpd.Exclusive(), wpd.Compress(wpd.CodecZstd), wpd.InFlight(backupInFlight))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, w.Close()) }()
	file := ""
	split := largevalue.NewSplitter(ctx, chunkBytes, func(chunk []byte) largevalue.PendingChunk {
		pending := w.AppendAsync(ctx, wpd.Entry{Headers: []wpd.Header{{Key: fileHeader, Value: []byte(file)}}, Data: chunk})
		b.Entries++
		b.Bytes += int64(len(chunk))
		cfg.Progress(b.Bytes, max(total, b.Bytes))
		return pending
	})
	var warnings []string
	// Watching ctx once is cheaper than for each of the many small messages.
	defer context.AfterFunc(ctx, func() { _ = s.conn.Conn().Close() })()
	for done := false; !done && err == nil; {
		message, errRead := s.conn.ReceiveMessage(context.Background())
		if errRead != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("%w: BASE_BACKUP: %w", wpd.ErrUnavailable, errRead))
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			err = fmt.Errorf("BASE_BACKUP: %w", pgconn.ErrorResponseToPgError(m))
		case *pgproto3.NoticeResponse:
			cfg.Logger.Warn("PostgreSQL: " + m.Message)
			if m.SeverityUnlocalized == "WARNING" && m.Routine == "sendDir" && dataPath.MatchString(m.Message) {
				err = refuse(ErrGap, "replace the symbolic link by a tablespace or a mount", "the server leaves a part of its data out of the backup: %s", m.Message)
			}
			if len(warnings) < badPagesMax && m.SeverityUnlocalized == "WARNING" {
				warnings = append(warnings, m.Message)
			}
		case *pgproto3.CopyDone:
			done, err = true, split.Cut()
		case *pgproto3.CopyData:
			switch kind, data := string(m.Data[:min(1, len(m.Data))]), m.Data[min(1, len(m.Data)):]; kind {
			case "n":
				name, _, _ := strings.Cut(string(data), "\x00")
				err = split.Cut()
				file = name
			case "m":
				err = split.Cut()
				file = manifestFile
			case "d":
				_, err = split.Write(data)
			}
		}
	}
	if err != nil {
		return err
	}
	end, timeline, err := backupPosition(ctx, s)
	if err != nil {
		return err
	}
	if timeline != b.Timeline {
		return fmt.Errorf("%w: the server went from timeline %d to %d during the backup", wpd.ErrUnavailable, b.Timeline, timeline)
	}
	// The server reports pages with wrong checksums only now.
	switch err := s.awaitReady(ctx); {
	case sqlState(err) == codeCorrupted && cfg.AcceptBadPages:
		b.BadPages = append(warnings, err.Error())
	case sqlState(err) == codeCorrupted:
		return refuse(ErrGap, "restore an older backup to repair them; --accept-bad-pages stores the backup as it is", "the server has pages with wrong checksums: %v", err)
	case err != nil:
		return fmt.Errorf("BASE_BACKUP: %w", err)
	}
	b.End, b.Finished = end, time.Now().UTC()
	t := c.timeline(b.Timeline)
	if t == nil {
		return fmt.Errorf("%w: the server went to timeline %d during the backup", wpd.ErrUnavailable, b.Timeline)
	}
	if b.Proof, err = c.lastSegmentProof(ctx, s, t, b.End); err != nil {
		return err
	}
	if err := w.Flush(ctx); err != nil {
		return err
	}
	info, err := log.KnownInfo(ctx)
	b.Stored = int64(info.Bytes)
	return err
}

// awaitWAL waits until the WAL up to the end of the backup is in the bucket.
func awaitWAL(ctx context.Context, client *wpd.Client, c *catalog, b *Backup) error {
	t := c.timeline(b.Timeline)
	for seen, since := Position(0), time.Now(); ; {
		w, err := c.openWAL(ctx, t)
		switch {
		case err != nil:
			return err
		case w.end >= b.End && w.last.lsn == 0:
			return nil
		case w.end >= b.End:
			log, err := client.Log(ctx, w.log.name)
			if err != nil {
				return err
			}
			return log.WaitUploaded(ctx, w.last.lsn)
		case w.end != seen:
			seen, since = w.end, time.Now()
		case time.Since(since) > receiverWait:
			return refuse(wpd.ErrUnavailable, "start wpd pg receive for this server, and take the backup again",
				"the backup needs the WAL up to %v, but the stored WAL has ended at %v for %v", b.End, w.end, receiverWait)
		}
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// checkBackup returns an error unless recovery from b can become consistent.
func (c *catalog) checkBackup(ctx context.Context, b Backup) error {
	t := c.timeline(b.Timeline)
	if t == nil || slices.Contains(c.removed, b.ID) {
		return refuse(ErrConflict, "take the backup again", "backup %s was removed before it had finished", b.ID)
	}
	end, _, gap, err := c.reach(ctx, b, t)
	if err == nil && end < b.End {
		return cmp.Or(gap, c.gapError(b.Timeline, end, nil))
	}
	return err
}

// checkNewBackup returns an error unless b may enter the catalog.
func (c *catalog) checkNewBackup(ctx context.Context, b Backup) error {
	if err := c.checkBackup(ctx, b); err != nil {
		return err
	}
	if _, err := c.chain(b); err != nil {
		return err
	}
	if err := c.checkProof(ctx, c.timeline(b.Timeline), b.Proof, b.End); err != nil {
		return err
	}
	log, err := c.openLog(ctx, baseLog(c.name, b.ID), b.Log)
	if err != nil {
		return err
	}
	return c.checkCheckpoint(ctx, log, b)
}
