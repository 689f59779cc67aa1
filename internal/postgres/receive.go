package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/retry"
)

// reconnect is short because commits wait meanwhile.
var reconnect = retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

const (
	// setupWait bounds all that a connection does before it streams.
	setupWait = time.Minute
	// standbyPoll is how often a receiver that stands by looks for the active one.
	standbyPoll = 200 * time.Millisecond
)

// ReceiveConfig configures Receive.
type ReceiveConfig struct {
	Name string // of the database
	DSN  DSN
	Slot string // empty means one that is derived from Name
	// Log configures the logs that the receiver creates. The control log always has bucket durability.
	Log wpd.LogConfig
	// AcceptGap lets the receiver go on if, at its start, the server has removed WAL that is not stored.
	AcceptGap bool
	Logger    *slog.Logger
	Metrics   *Metrics
}

type receiver struct {
	ReceiveConfig
	client *wpd.Client
	// streamed says that the current connection got as far as confirming a position.
	streamed          bool
	checkedEncryption bool
	standing          bool // it has said that it stands by
}

var (
	slotPattern = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)
	notInSlot   = regexp.MustCompile(`[^a-z0-9_]`)
)

// slotName returns a valid name of a slot. Different databases get different ones.
func slotName(prefix, name string) string {
	plain := notInSlot.ReplaceAllString(strings.ToLower(name), "_")
	if plain == name && len(plain) <= 40 {
		return prefix + plain
	}
	return fmt.Sprintf("%s%.40s_%08x", prefix, plain, crc32.ChecksumIEEE([]byte(name)))
}

// Receive stores the server's WAL as a synchronous standby. It reconnects after failures, and
// stands by while another receiver has the slot. It returns nil when ctx ends, or an error that
// reconnecting would not cure.
func Receive(ctx context.Context, client *wpd.Client, cfg ReceiveConfig) error {
	cfg.Slot = cmp.Or(cfg.Slot, slotName("wpd_", cfg.Name))
	if !slotPattern.MatchString(cfg.Slot) {
		return refuse(wpd.ErrInvalid, "", "the slot's name is %q; want 1 to 63 lower-case letters, digits and underscores", cfg.Slot)
	}
	r := &receiver{ReceiveConfig: cfg, client: client}
	var said string
	for failures := 0; ; failures++ {
		r.streamed = false
		err := r.connection(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if errs.Has[*Error](err) || errs.Has[*wpd.LevelError](err) || errs.Has[*wpd.LimitError](err) || errors.Is(err, wpd.ErrNotAllowed) || errors.Is(err, wpd.ErrInvalid) || errors.Is(err, wpd.ErrKey) {
			return err
		}
		if r.streamed {
			failures, said, r.standing = 0, "", false
		}
		if err == nil {
			continue
		}
		r.Metrics.failures.Inc()
		if err.Error() != said {
			r.Logger.Warn("not streaming; reconnecting", "error", err)
		}
		said = err.Error()
		if retry.Sleep(ctx, reconnect.Jittered(failures)) != nil {
			return nil
		}
	}
}

// connection connects once and streams one timeline. It returns nil if the next connection can make progress at once.
func (r *receiver) connection(ctx context.Context) error {
	setup, cancel := context.WithTimeout(ctx, setupWait)
	defer cancel()
	// With a short timeout the server frees the slot soon after this machine dies.
	s, err := r.DSN.connect(setup, map[string]string{"wal_sender_timeout": "10s"})
	if err != nil {
		return err
	}
	defer s.close()
	c, err := readCatalog(setup, ClientSource(r.client), r.Name)
	if errors.Is(err, wpd.ErrNotFound) {
		c, err = r.createCatalog(setup, s)
	}
	if err != nil {
		return err
	}
	if err := c.admit(s); err != nil {
		return err
	}
	if r.Log.Encrypt && !r.checkedEncryption {
		if r.checkedEncryption, err = encrypted(setup, r.client, controlLog(r.Name)); err != nil {
			return err
		} else if !r.checkedEncryption {
			return refuse(ErrConflict, "start under a new name with --encrypt", "database %s was created without encryption, and a log cannot be encrypted later", r.Name)
		}
	}
	slot, err := r.ensureSlot(setup, s, len(c.timelines) > 0)
	if err != nil {
		return err
	}
	w, err := r.nextWAL(setup, s, c, slot)
	if err != nil {
		return err
	}
	err = r.stream(ctx, setup, s, c, w)
	switch sqlState(err) {
	case codeFileMissing:
		return r.handleRemovedWAL(ctx, c, w, slot)
	case codeInUse:
		return r.standBy(setup, s)
	}
	return err
}

// markerSlot names a temporary slot that the streaming receiver holds. A replication connection can learn
// that the real slot is in use only from an error, which the server logs. The marker can be polled quietly.
// It is a hint: the real slot decides which receiver streams.
func (r *receiver) markerSlot() string { return slotName("wpdactive_", r.Slot) }

// standBy waits until the receiver that has the slot seems to be gone, or ctx ends.
func (r *receiver) standBy(ctx context.Context, s *server) error {
	if !r.standing {
		r.Logger.Info("standing by: another receiver has the slot", "slot", r.Slot)
	}
	r.standing = true
	if _, err := s.conn.ReceiveMessage(ctx); err != nil { // the end of the refused command
		return err
	}
	for polls := 0; ; polls++ {
		row, err := s.row(ctx, 1, "READ_REPLICATION_SLOT "+r.markerSlot())
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case row[0] == "" && polls == 0:
			_ = retry.Sleep(ctx, time.Second) // that receiver has no marker; Receive notices the end of ctx
			return nil
		case row[0] == "" || retry.Sleep(ctx, standbyPoll) != nil:
			return nil
		}
	}
}

func (r *receiver) createCatalog(ctx context.Context, s *server) (*catalog, error) {
	if err := (&catalog{name: r.Name}).admit(s); err != nil {
		return nil, err
	}
	config := r.Log
	config.Durability = wpd.DurabilityBucket
	if _, err := r.client.Create(ctx, controlLog(r.Name), config); err != nil && !errors.Is(err, wpd.ErrExists) {
		return nil, err
	}
	return readCatalog(ctx, ClientSource(r.client), r.Name)
}

// slot is a physical replication slot. The server keeps all WAL from restart on.
type slot struct {
	restart  Position
	timeline uint32
	created  bool // by this connection
}

// ensureSlot creates the slot if it is missing, or if the server has invalidated it.
func (r *receiver) ensureSlot(ctx context.Context, s *server, expected bool) (slot, error) {
	var result slot
	read := "READ_REPLICATION_SLOT " + strconv.Quote(r.Slot)
	row, err := s.row(ctx, 3, read)
	if err == nil && row[1] == "" {
		if row[0] != "" {
			if err := r.dropSlot(ctx, s); err != nil {
				return result, err
			}
		}
		if _, err := s.row(ctx, 1, "CREATE_REPLICATION_SLOT "+strconv.Quote(r.Slot)+" PHYSICAL (RESERVE_WAL)"); err != nil {
			return result, err
		}
		if result.created = true; expected {
			r.Logger.Warn("the slot was missing or invalidated, which is normal after a failover; created it", "slot", r.Slot)
		}
		row, err = s.row(ctx, 3, read)
	}
	if err != nil {
		return result, err
	}
	timeline, errTimeline := strconv.ParseUint(row[2], 10, 32)
	result.timeline = uint32(timeline)
	result.restart, err = ParsePosition(row[1])
	return result, errors.Join(err, errTimeline)
}

func (r *receiver) dropSlot(ctx context.Context, s *server) error {
	return s.conn.Exec(ctx, "DROP_REPLICATION_SLOT "+strconv.Quote(r.Slot)).Close()
}

// nextWAL returns the log to continue. It adds the server's timelines to the catalog one at a
// time, each when its parent is stored up to the switch.
func (r *receiver) nextWAL(ctx context.Context, s *server, c *catalog, slot slot) (*storedWAL, error) {
	if c.system.Format == 0 {
		if err := c.append(ctx, r.client, record{System: &s.system}); err != nil {
			return nil, err
		}
	}
	if len(c.timelines) == 0 {
		if err := r.addTimeline(ctx, s, c, slot.timeline, slot.restart.segmentStart(c.segmentSize())); err != nil {
			return nil, err
		}
	}
	for c.newest().ID != s.timeline.ID {
		history := s.timeline.ancestors
		i := len(history) - 1
		for i >= 0 && c.timeline(history[i].timeline) == nil {
			i--
		}
		next := s.timeline.ID
		if i+1 < len(history) {
			next = history[i+1].timeline
		}
		if i < 0 || next <= c.newest().ID {
			return nil, refuse(ErrConflict, "store this server under another name", "the server's timeline %d does not continue a timeline of database %s", s.timeline.ID, r.Name)
		}
		parent, err := c.openWAL(ctx, c.timeline(history[i].timeline))
		if err != nil {
			return nil, err
		}
		fork := history[i].end
		if parent.end < fork {
			return parent, nil
		}
		if parent.end > fork && c.failover == "" {
			r.Logger.Warn("the promoted server lacks WAL that is stored; wpd pg restore --target-timeline still reaches it", "timeline", parent.ID, "switch", fork, "stored", parent.end)
		}
		if err := r.addTimeline(ctx, s, c, next, fork); err != nil {
			return nil, err
		}
	}
	return c.openWAL(ctx, c.newest())
}

// addTimeline fences the newest timeline, and starts the log of the next.
func (r *receiver) addTimeline(ctx context.Context, s *server, c *catalog, id uint32, start Position) error {
	t, err := s.readTimeline(ctx, id)
	if err != nil {
		return err
	}
	if len(c.timelines) > 0 {
		if err := fence(ctx, r.client, walLog(r.Name, c.newest().ID), id); err != nil {
			return err
		}
	}
	name := walLog(r.Name, id)
	if _, err := c.createLog(ctx, r.client, name, r.Log); err != nil && !errors.Is(err, wpd.ErrExists) {
		return err
	}
	log, err := c.source(ctx, name)
	if err != nil {
		return err
	}
	if log.tail > 1 {
		if now, err := c.source(ctx, controlLog(r.Name)); err != nil || now.tail != c.tail {
			return cmp.Or(err, errCatalogChanged) // another receiver was faster
		}
		return refuse(ErrConflict, "use another name, or delete all logs below "+r.Name+"/", "log %s has entries that %s does not know of", name, controlLog(r.Name))
	}
	// Opening a writer also records the empty log in the bucket, where a restore may look for it.
	if err := fence(ctx, r.client, name, id); err != nil {
		return err
	}
	t.Log, t.Start = log.id, start
	return c.append(ctx, r.client, record{Timeline: t})
}

// fence ends the log's writer, and makes the log refuse all terms below this one.
func fence(ctx context.Context, client *wpd.Client, name string, term uint32) error {
	log, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx, wpd.ExclusiveAt(term))
	if fenced, ok := errors.AsType[*wpd.FencedError](err); ok && fenced.What == "term" {
		return fence(ctx, client, name, uint32(fenced.Want))
	}
	if err != nil {
		return err
	}
	return w.Close()
}

// handleRemovedWAL decides what to do after the server said that it has removed the WAL that w lacks.
func (r *receiver) handleRemovedWAL(ctx context.Context, c *catalog, w *storedWAL, slot slot) error {
	ctx, cancel := context.WithTimeout(ctx, setupWait)
	defer cancel()
	if now, err := c.openWAL(ctx, w.timeline); err != nil || now.end != w.end {
		return err // another receiver has stored it meanwhile, or this one fell behind while it streamed
	}
	s, err := r.DSN.connect(ctx, nil)
	if err != nil {
		return err
	}
	defer s.close()
	if err := c.admit(s); err != nil {
		return err
	}
	resume := slot.restart.segmentStart(c.segmentSize())
	if !r.AcceptGap || resume <= max(w.end, c.gapEnd(w.ID)) {
		cause := ""
		if slot.created {
			cause = fmt.Sprintf("slot %s was lost, and ", r.Slot)
			// Without a receiver, the new slot would fill the server's disk.
			if err := r.dropSlot(ctx, s); err != nil {
				r.Logger.Warn("the unused slot remains and keeps WAL; drop it with pg_drop_replication_slot", "slot", r.Slot, "error", err)
			}
		}
		return refuse(ErrGap, "run once with --accept-gap, then take a new backup at once; check max_slot_wal_keep_size",
			"%sthe server has removed the WAL from %v on timeline %d, which database %s lacks", cause, w.end, w.ID, r.Name)
	}
	r.Logger.Warn("accepting a gap in the WAL; nothing after it can be restored without a new backup", "from", w.end, "to", resume)
	if slot.timeline > c.newest().ID {
		return r.addTimeline(ctx, s, c, slot.timeline, resume)
	}
	return c.append(ctx, r.client, record{Gap: &Gap{Timeline: w.ID, From: w.end, To: resume}})
}

// forkOf returns where the server's history leaves a timeline, and whether it does.
func (s *server) forkOf(id uint32) (Position, bool) {
	i := slices.IndexFunc(s.timeline.ancestors, func(a ancestor) bool { return a.timeline == id })
	if i < 0 {
		return 0, false
	}
	return s.timeline.ancestors[i].end, true
}
