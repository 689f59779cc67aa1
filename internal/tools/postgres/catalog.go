package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// formatVersion is that of the logs of a database, as docs/internals/format.md describes them.
const formatVersion = 1

// record is an entry of the control log. One field is set.
type record struct {
	System   *system   `json:"system,omitempty"`
	Timeline *timeline `json:"timeline,omitempty"`
	Gap      *Gap      `json:"gap,omitempty"`
	Backup   *Backup   `json:"backup,omitempty"`
	// Backup2 is a backup with tablespaces or a parent. A wpd that knows neither refuses this key.
	// It would otherwise restore a part of the backup, or expire its parent.
	Backup2  *Backup  `json:"backup2,omitempty"`
	Removed  []string `json:"removed,omitempty"`  // IDs of backups, finished or not
	Failover string   `json:"failover,omitempty"` // only the server that was restored with this ID may add the next timeline
}

type system struct {
	Format      int    `json:"format"`
	ID          string `json:"id"`
	SegmentSize uint32 `json:"segment_size"`
}

type timeline struct {
	ID  uint32    `json:"id"`
	Log wpd.LogID `json:"log"`
	// Start is the position of the log's first byte. If the timeline begins there, the parent's log
	// holds the first part of that segment. Otherwise Start is the start of a segment.
	Start   Position `json:"start"`
	History []byte   `json:"history,omitempty"`

	ancestors []ancestor
}

// parent returns the timeline that t left, and where. It is zero for timeline 1.
func (t *timeline) parent() ancestor {
	if len(t.ancestors) == 0 {
		return ancestor{}
	}
	return t.ancestors[len(t.ancestors)-1]
}

// includes reports whether the WAL of a timeline up to end is part of t's history.
func (t *timeline) includes(id uint32, end Position) bool {
	return id == t.ID || slices.ContainsFunc(t.ancestors, func(a ancestor) bool { return a.timeline == id && end <= a.end })
}

// Gap is WAL that was never stored, because the server had removed it.
type Gap struct {
	Timeline uint32   `json:"timeline"`
	From     Position `json:"from"`
	To       Position `json:"to"`
}

// Backup describes a finished base backup.
type Backup struct {
	ID       string    `json:"id"`
	Log      wpd.LogID `json:"log"`
	Timeline uint32    `json:"timeline"`
	Start    Position  `json:"start"` // recovery begins here
	End      Position  `json:"end"`   // and is consistent from here on
	Finished time.Time `json:"finished"`
	Entries  uint64    `json:"entries"`
	Bytes    int64     `json:"bytes"`        // before compression
	Stored   int64     `json:"stored_bytes"` // after compression
	// Proof is nil if an older wpd took the backup, or if the server had removed that WAL.
	Proof    *Proof   `json:"proof,omitempty"`
	BadPages []string `json:"bad_pages,omitempty"` // the server's warnings about wrong checksums

	Tablespaces []Tablespace `json:"tablespaces,omitempty"`
	Parent      string       `json:"parent,omitempty"`     // the backup that this one is an increment to
	BlockSize   int64        `json:"block_size,omitempty"` // of an increment
}

func (b *Backup) record() *record {
	if b.Parent != "" || len(b.Tablespaces) > 0 {
		return &record{Backup2: b}
	}
	return &record{Backup: b}
}

// catalog is the state that the records of a control log add up to.
type catalog struct {
	name   string
	source Source
	log    wpd.LogID
	tail   wpd.LSN

	system     system
	timelines  []*timeline // by ID
	gaps       []Gap
	backups    []Backup // oldest first
	removed    []string
	failover   string   // the failover that waits for its timeline, if any
	superseded []string // failovers that another one replaced while they waited
}

func controlLog(name string) string              { return name + "/control" }
func walLog(name string, timeline uint32) string { return fmt.Sprintf("%s/wal/%d", name, timeline) }
func baseLog(name, id string) string             { return name + "/base/" + id }

// readCatalog reads a control log, which may be empty.
func readCatalog(ctx context.Context, source Source, name string) (*catalog, error) {
	log, err := source(ctx, controlLog(name))
	if errors.Is(err, wpd.ErrNotFound) {
		return nil, refuse(wpd.ErrNotFound, "wpd log list shows the databases; wpd pg receive starts a new one", "there is no database %s: log %s does not exist", name, controlLog(name))
	}
	if err != nil {
		return nil, err
	}
	c := &catalog{name: name, source: source, log: log.id, tail: log.tail}
	if log.tail == 1 {
		return c, nil
	}
	for e, err := range log.read(ctx, 1, log.tail, 0) {
		if errs.Has[*wpd.TrimmedError](err) {
			return nil, refuse(ErrGap, "free space only with wpd pg expire; go on under a new name", "log %s was trimmed, and the database needs all of it", log.name)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", log.name, err)
		}
		if err := c.apply(e.Data); err != nil {
			return nil, refuse(ErrConflict, "use another name, or a newer wpd", "entry %d of log %s: %v", e.LSN, log.name, err)
		}
	}
	return c, nil
}

// openCatalog is readCatalog for a database that must have a timeline.
func openCatalog(ctx context.Context, source Source, name string) (*catalog, error) {
	c, err := readCatalog(ctx, source, name)
	if err == nil && len(c.timelines) == 0 {
		err = refuse(wpd.ErrNotFound, "start wpd pg receive", "database %s has no WAL yet", name)
	}
	return c, err
}

func (c *catalog) apply(data []byte) (err error) {
	var r record
	if err := json.Unmarshal(data, &r); err != nil {
		return fmt.Errorf("it is no record of wpd pg: %w", err)
	}
	if first := c.system.Format == 0; first != (r.System != nil) {
		return errors.New("the first record, and no other, must describe the system")
	}
	switch {
	case r.System != nil:
		if r.System.Format != formatVersion {
			return fmt.Errorf("it has format %d, and this wpd reads format %d", r.System.Format, formatVersion)
		}
		if size := r.System.SegmentSize; size < 1<<20 || size > 1<<30 || size&(size-1) != 0 {
			return fmt.Errorf("the segment size is %d; want a power of two from 1 MiB to 1 GiB", size)
		}
		c.system = *r.System
	case r.Timeline != nil:
		r.Timeline.ancestors, err = parseHistory(r.Timeline.History)
		if n := len(c.timelines); n > 0 && r.Timeline.ID <= c.newest().ID || r.Timeline.parent().timeline >= r.Timeline.ID {
			return fmt.Errorf("timeline %d is out of order", r.Timeline.ID)
		}
		c.timelines, c.failover = append(c.timelines, r.Timeline), ""
	case r.Gap != nil:
		c.gaps = append(c.gaps, *r.Gap)
	case r.Backup != nil:
		c.backups = append(c.backups, *r.Backup)
	case r.Backup2 != nil:
		c.backups = append(c.backups, *r.Backup2)
	case r.Removed != nil:
		c.removed = append(c.removed, r.Removed...)
		c.backups = slices.DeleteFunc(c.backups, func(b Backup) bool { return slices.Contains(r.Removed, b.ID) })
	case r.Failover != "":
		if c.failover != "" {
			c.superseded = append(c.superseded, c.failover)
		}
		c.failover = r.Failover
	default:
		return errors.New("this wpd does not know its kind of record")
	}
	return err
}

// errCatalogChanged means that another process appended to the control log first.
var errCatalogChanged = fmt.Errorf("%w: the catalog changed meanwhile", wpd.ErrUnavailable)

// append adds a record if the control log has not changed since c was read.
func (c *catalog) append(ctx context.Context, client *wpd.Client, r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	log, err := client.Log(ctx, controlLog(c.name))
	if err != nil {
		return err
	}
	if log.ID() != c.log {
		return errCatalogChanged
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, data, wpd.IfTail(c.tail))
	if err = errors.Join(err, w.Close()); errs.Has[*wpd.TailError](err) {
		return errCatalogChanged
	} else if err != nil {
		return err
	}
	c.tail++
	return c.apply(data)
}

// updateCatalog appends the record that decide returns for the current catalog, unless that is nil.
// It calls decide again if another process changed the catalog in between.
func updateCatalog(ctx context.Context, client *wpd.Client, name string, decide func(*catalog) (*record, error)) (*catalog, error) {
	for {
		c, err := openCatalog(ctx, ClientSource(client), name)
		if err != nil {
			return nil, err
		}
		r, err := decide(c)
		if r == nil || err != nil {
			return c, err
		}
		if err := c.append(ctx, client, *r); !errors.Is(err, errCatalogChanged) {
			return c, err
		}
	}
}

func (c *catalog) segmentSize() Position { return Position(c.system.SegmentSize) }

func (c *catalog) newest() *timeline { return c.timelines[len(c.timelines)-1] }

// timeline returns nil if the timeline is not stored.
func (c *catalog) timeline(id uint32) *timeline {
	if i := slices.IndexFunc(c.timelines, func(t *timeline) bool { return t.ID == id }); i >= 0 {
		return c.timelines[i]
	}
	return nil
}

// knownEnd returns how far a timeline reached, by the evidence of the catalog alone.
func (c *catalog) knownEnd(id uint32) (end Position) {
	for _, t := range c.timelines {
		for _, a := range t.ancestors {
			if a.timeline == id {
				end = max(end, a.end)
			}
		}
	}
	for _, b := range c.backups {
		if b.Timeline == id {
			end = max(end, b.End)
		}
	}
	return max(end, c.gapEnd(id))
}

// gapEnd returns where the last accepted gap of a timeline ends, or 0.
func (c *catalog) gapEnd(id uint32) (end Position) {
	for _, g := range c.gaps {
		if g.Timeline == id {
			end = g.To
		}
	}
	return end
}

// encrypted reports whether a log is encrypted. If the control log is, all new logs of the database are.
func encrypted(ctx context.Context, client *wpd.Client, name string) (bool, error) {
	log, err := client.Log(ctx, name)
	if err != nil {
		return false, err
	}
	info, err := log.KnownInfo(ctx)
	return info.Config.Encrypt, err
}

// createLog creates a log of the database.
func (c *catalog) createLog(ctx context.Context, client *wpd.Client, name string, config wpd.LogConfig) (*wpd.Log, error) {
	inherited, err := encrypted(ctx, client, controlLog(c.name))
	if err != nil {
		return nil, err
	}
	config.Encrypt = config.Encrypt || inherited
	return client.Create(ctx, name, config)
}

// openLog opens a log that the catalog refers to. Another log of the same name does not count.
func (c *catalog) openLog(ctx context.Context, name string, id wpd.LogID) (*logView, error) {
	log, err := c.source(ctx, name)
	if errors.Is(err, wpd.ErrNotFound) || err == nil && log.id != id {
		return nil, refuse(ErrGap, "free space only with wpd pg expire", "log %s (id %d) was deleted, and database %s needs it", name, id, c.name)
	}
	return log, err
}
