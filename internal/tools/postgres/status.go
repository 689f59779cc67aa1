package postgres

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
)

// Status describes what is stored of a database.
type Status struct {
	Name        string           `json:"name"`
	SystemID    string           `json:"system_id"`
	SegmentSize uint32           `json:"segment_size"`
	Fenced      bool             `json:"fenced"` // a failover waits for its server
	Timelines   []TimelineStatus `json:"timelines"`
	Backups     []BackupStatus   `json:"backups"`
	// Restorable lists the targets on the way to the newest timeline. Gaps part it into several spans.
	Restorable []Span        `json:"restorable"`
	Server     *ServerStatus `json:"server,omitempty"`
}

// TimelineStatus describes the stored WAL of a timeline.
type TimelineStatus struct {
	ID         uint32    `json:"id"`
	Parent     uint32    `json:"parent,omitempty"`
	From       Position  `json:"from"`
	To         Position  `json:"to"`
	LastStored time.Time `json:"last_stored,omitzero"`
	Problem    string    `json:"problem,omitempty"`
}

// BackupStatus is a backup, and why it cannot be restored if so.
type BackupStatus struct {
	Backup
	Problem string `json:"problem,omitempty"`
}

// Span is a range of targets that can be restored.
type Span struct {
	From     Position  `json:"from"`
	To       Position  `json:"to"`
	FromTime time.Time `json:"from_time"`
	ToTime   time.Time `json:"to_time"`
	Gap      bool      `json:"ends_at_gap"`
}

// ServerStatus compares a running server with what is stored.
type ServerStatus struct {
	Timeline    uint32   `json:"timeline"`
	Position    Position `json:"position"`
	LagBytes    uint64   `json:"lag_bytes"`
	Synchronous bool     `json:"synchronous"` // by the server's settings; a session can still turn synchronous_commit off
	Problem     string   `json:"problem,omitempty"`
	StandbyName string   `json:"standby_name"`
	Receiving   bool     `json:"receiving"` // a receiver of this database is connected under that name
	// Unchecked says why the settings of databases and roles could not be read.
	Unchecked string `json:"unchecked,omitempty"`
}

// ReadStatus describes a database, and also its server unless dsn is nil.
// If only the server cannot be asked, it returns both a status and an error.
// current says that the source has all acknowledged WAL, which a bucket alone may not.
func ReadStatus(ctx context.Context, source Source, current bool, name string, dsn *DSN) (*Status, error) {
	// The server comes first, so that WAL which is written meanwhile does not count as lag.
	var s *server
	var errServer error
	var confirmed Position
	if dsn != nil {
		if s, errServer = dsn.connect(ctx, nil); errServer == nil {
			defer s.close()
			confirmed, errServer = s.slotPosition(ctx, slotName("wpd_", name))
		}
	}
	c, err := openCatalog(ctx, source, name)
	if err != nil {
		return nil, err
	}
	status := &Status{Name: name, SystemID: c.system.ID, SegmentSize: c.system.SegmentSize, Fenced: c.failover != "", Backups: []BackupStatus{}, Restorable: []Span{}}
	for _, t := range c.timelines {
		ts, err := c.timelineStatus(ctx, t)
		if errors.Is(err, ErrGap) {
			ts.Problem = err.Error()
		} else if err != nil {
			return nil, err
		}
		status.Timelines = append(status.Timelines, ts)
	}
	for _, b := range c.backups {
		if err := c.addBackupStatus(ctx, status, b); err != nil {
			return nil, err
		}
	}
	if s == nil || errServer != nil {
		return status, errServer
	}
	stored := status.Timelines[len(status.Timelines)-1].To
	server := &ServerStatus{Timeline: s.timeline.ID, Position: s.flushed, LagBytes: uint64(max(s.flushed, stored) - stored)}
	if err := c.admit(s); errs.Has[*Error](err) {
		return status, err
	}
	if err = s.addCommitStatus(ctx, server, name); err == nil && s.timeline.ID == c.newest().ID {
		err = c.checkServerWAL(ctx, s)
	}
	if current && server.Synchronous && server.Receiving && confirmed > stored {
		server.Synchronous = false
		server.Receiving = false
		server.Problem = storesElsewhere(confirmed)
	}
	if errors.Is(err, errOtherWAL) {
		err = otherServer(name)
	} else if err == nil {
		status.Server = server
	}
	return status, err
}

// addCommitStatus says whether commits wait for the receiver of a database.
func (s *server) addCommitStatus(ctx context.Context, status *ServerStatus, name string) error {
	var problems []string
	why, err := s.notSynchronous(ctx)
	if err != nil {
		return err
	}
	if why != "" {
		problems = append(problems, why)
	}
	ours, other, err := s.nameHolder(ctx, name)
	if err != nil {
		return err
	}
	if other {
		problems = append(problems, "the standby name "+s.standbyName+" belongs to the receiver of another database")
	}
	exceptions, err := s.exceptions(ctx)
	if err != nil {
		status.Unchecked = oneLine(err)
	}
	status.Problem = strings.Join(append(problems, exceptions...), "; ")
	status.Synchronous = status.Problem == ""
	status.StandbyName = s.standbyName
	status.Receiving = ours
	return nil
}

func (c *catalog) timelineStatus(ctx context.Context, t *timeline) (TimelineStatus, error) {
	status := TimelineStatus{ID: t.ID, Parent: t.parent().timeline, From: t.Start, To: t.Start}
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return status, err
	}
	first, err := w.firstIn(ctx, 1, w.log.tail)
	status.From, status.To, status.LastStored = max(t.Start, first.start), w.end, w.last.time
	if err == nil && w.incomplete {
		err = c.gapError(t.ID, w.end, nil)
	}
	return status, err
}

// addBackupStatus adds a backup, and the span that it opens unless an earlier backup covers it.
func (c *catalog) addBackupStatus(ctx context.Context, status *Status, b Backup) error {
	_, err := c.openBackup(ctx, b)
	if errors.Is(err, ErrGap) {
		status.Backups = append(status.Backups, BackupStatus{b, err.Error()})
		return nil
	}
	status.Backups = append(status.Backups, BackupStatus{Backup: b})
	if n := len(status.Restorable); err != nil || !c.newest().includes(b.Timeline, b.End) || n > 0 && status.Restorable[n-1].To >= b.End {
		return err
	}
	end, at, gap, err := c.reach(ctx, b, c.newest())
	status.Restorable = append(status.Restorable, Span{From: b.End, To: end, FromTime: b.Finished, ToTime: at, Gap: gap != nil})
	return err
}
