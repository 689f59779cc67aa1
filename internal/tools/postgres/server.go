package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/wpd-io/wpd"
)

const (
	// versionMin is the first release with READ_REPLICATION_SLOT and today's BASE_BACKUP.
	versionMin = 15

	// restoredSetting is left in a data directory by Restore: "copy NAME" or "failover ID".
	restoredSetting = "wpd.restored"
)

// The SQLSTATE codes that this package acts on.
const (
	codePrivilege     = "42501"
	codeUndefined     = "42704"
	codeDuplicate     = "42710"
	codeInvalidated   = "55000"
	codeNoSlot        = "53400"
	codeUnsupported   = "0A000"
	codePassword      = "28P01"
	codeInUse         = "55006"
	codeFileMissing   = "58P01"
	classUnauthorized = "28"
)

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// server is a replication connection, and what the server said of itself when it was made.
type server struct {
	conn        *pgconn.PgConn
	host        *pgconn.Config // for another connection to the same host
	system      system
	timeline    *timeline // without a log
	flushed     Position
	copyOf      string
	failover    string
	standbyName string
	commits     commitSettings // as notSynchronous last read them on a primary
}

// connect opens a replication connection. The defaults apply to settings that the DSN lacks.
func (d DSN) connect(ctx context.Context, defaults map[string]string) (*server, error) {
	conn, host, err := d.dial(ctx, defaults)
	if sqlState(err) == codeUndefined {
		return nil, invalidDSN("an option is neither libpq's nor a setting of the server: %s", oneLine(err))
	}
	if code := sqlState(err); code == codePrivilege || strings.HasPrefix(code, classUnauthorized) {
		return nil, refuse(wpd.ErrNotAllowed, "the role needs the attribute REPLICATION, its password, and a line for the database \"replication\" in pg_hba.conf",
			"PostgreSQL refuses the replication connection: %s", oneLine(err))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: PostgreSQL: %s", wpd.ErrUnavailable, oneLine(err))
	}
	s := &server{conn: conn, host: host, standbyName: host.RuntimeParams["application_name"]}
	if err := s.identify(ctx); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

func (s *server) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = s.conn.Close(ctx) // the server frees everything also if the goodbye does not arrive
}

func (s *server) identify(ctx context.Context) error {
	version := s.conn.ParameterStatus("server_version")
	major := 0
	if _, err := fmt.Sscanf(version, "%d", &major); err != nil || major < versionMin {
		return refuse(wpd.ErrInvalid, "", "the server runs PostgreSQL %s; want %d or newer", version, versionMin)
	}
	id, err := pglogrepl.IdentifySystem(ctx, s.conn)
	if err != nil {
		return err
	}
	s.flushed = Position(id.XLogPos)
	if s.timeline, err = s.readTimeline(ctx, uint32(id.Timeline)); err != nil {
		return err
	}
	settings, err := s.show(ctx, "wal_segment_size", restoredSetting)
	if err != nil {
		return err
	}
	if kind, value, _ := strings.Cut(settings[1], " "); kind == "copy" {
		s.copyOf = value
	} else if kind == "failover" {
		s.failover = value
	}
	size := settings[0]
	n, err := strconv.ParseUint(strings.TrimRight(size, "MGB"), 10, 11)
	if err != nil {
		return fmt.Errorf("the server's wal_segment_size is %q; want one such as 16MB", size)
	}
	if strings.HasSuffix(size, "GB") {
		n <<= 10
	}
	s.system = system{Format: formatVersion, ID: id.SystemID, SegmentSize: uint32(n << 20)}
	return nil
}

// row runs a command that returns one row of at least n columns. NULL is empty.
func (s *server) row(ctx context.Context, n int, command string) ([]string, error) {
	results, err := s.conn.Exec(ctx, command).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command, err)
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < n {
		return nil, fmt.Errorf("%s: the server did not return one row of %d columns", command, n)
	}
	var row []string
	for _, value := range results[0].Rows[0] {
		row = append(row, string(value))
	}
	return row, nil
}

// show returns the values of settings. One that the server does not have is empty.
func (s *server) show(ctx context.Context, names ...string) ([]string, error) {
	values := make([]string, len(names))
	for i, name := range names {
		if row, err := s.row(ctx, 1, "SHOW "+name); err == nil {
			values[i] = row[0]
		} else if sqlState(err) != codeUndefined {
			return nil, err
		}
	}
	return values, nil
}

func (s *server) readTimeline(ctx context.Context, id uint32) (*timeline, error) {
	t := &timeline{ID: id}
	if id == 1 {
		return t, nil
	}
	history, err := pglogrepl.TimelineHistory(ctx, s.conn, int32(id))
	if err != nil {
		return nil, fmt.Errorf("read the history of timeline %d: %w", id, err)
	}
	t.History = bytes.Clone(history.Content)
	t.ancestors, err = parseHistory(t.History)
	return t, err
}

// admit returns an error unless the server's WAL may be stored under the catalog's name.
func (c *catalog) admit(s *server) error {
	const newName = "store this server under another name"
	if s.copyOf == c.name {
		return refuse(ErrConflict, newName+"; only wpd pg restore --failover makes a successor",
			"the server is a copy of database %s, restored without --failover, and may not write to its logs", c.name)
	}
	if c.system.Format == 0 {
		return nil
	}
	if s.system.ID != c.system.ID {
		return refuse(ErrConflict, "check --dsn; after initdb or pg_upgrade, "+newName, "the server has the system identifier %s, but database %s has %s", s.system.ID, c.name, c.system.ID)
	}
	if s.system != c.system {
		return refuse(ErrConflict, newName, "the server has WAL segments of %d bytes, but database %s has segments of %d", s.system.SegmentSize, c.name, c.system.SegmentSize)
	}
	if len(c.timelines) == 0 {
		return nil
	}
	const deposed = "stop this server, and point --dsn at its successor"
	if c.failover != "" && s.failover != c.failover || slices.Contains(c.superseded, s.failover) {
		return refuse(ErrConflict, deposed, "the server is fenced: wpd pg restore --failover has made a successor for database %s", c.name)
	}
	newest, ours := c.newest(), s.timeline.ancestors
	switch {
	case inRecovery(s.conn) && (c.failover != "" || s.timeline.ID < newest.ID):
		return fmt.Errorf("%w: the server is still in recovery, on timeline %d", wpd.ErrUnavailable, s.timeline.ID)
	case s.timeline.ID < newest.ID || s.timeline.ID == newest.ID && c.failover != "":
		return refuse(ErrConflict, deposed, "the server is fenced: it is on timeline %d, which database %s has left", s.timeline.ID, c.name)
	case c.failover != "":
		return nil // a restore to an earlier point may leave any timeline
	case s.timeline.ID > newest.ID:
		if i := slices.IndexFunc(ours, func(a ancestor) bool { return a.timeline == newest.ID }); i >= 0 && slices.Equal(ours[:i], newest.ancestors) {
			return nil
		}
	case slices.Equal(ours, newest.ancestors):
		return nil
	}
	return refuse(ErrConflict, newName, "the server's timeline %d does not continue timeline %d of database %s", s.timeline.ID, newest.ID, c.name)
}
