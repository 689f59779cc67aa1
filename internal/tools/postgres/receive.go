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
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// reconnect is short because commits wait meanwhile.
var reconnect = retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

// setupWait bounds all that a connection does before it streams.
const setupWait = time.Minute

// ReceiveConfig configures Receive.
type ReceiveConfig struct {
	Name string // of the database
	DSN  DSN
	Slot string // empty means one that is derived from Name
	// Log configures the logs that the receiver creates. The control log always has bucket durability.
	Log wpd.LogConfig
	// AcceptGap lets the receiver go on if, at its start, the server has removed WAL that is not stored.
	AcceptGap bool
	// TakeOver lets the receiver use a slot and a standby name that may be those of another wpd cluster.
	TakeOver bool
	Logger   *slog.Logger
	Metrics  *Metrics
}

type receiver struct {
	ReceiveConfig
	client *wpd.Client
	// streamed says that the current connection got as far as confirming a position.
	streamed          bool
	checkedEncryption bool
	warnedOfSlots     bool
	standing          bool // it has said that it stands by
	createdSlot       bool // since it last streamed
	admitted          bool // it takes no other cluster's place. That stays so if its own cluster is recovered meanwhile
	place             place
	// removed is a position before which the last connection found no WAL on the server.
	removed Position
	// elsewhere is set once the active receiver was seen to write to another cluster.
	elsewhere *slotWatch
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
	var logged string // the last error, which is not logged again
	for failures := 0; ; failures++ {
		r.streamed = false
		err := r.connection(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if isPermanent(err) {
			return err
		}
		if r.streamed {
			failures = 0
			logged = ""
			r.standing = false
			r.createdSlot = false
		}
		if err == nil {
			continue
		}
		r.Metrics.failures.Inc()
		if err.Error() != logged {
			r.Logger.Warn("not streaming; reconnecting", "error", err)
		}
		logged = err.Error()
		if retry.Sleep(ctx, reconnect.Jittered(failures)) != nil {
			return nil
		}
	}
}

// isPermanent reports whether reconnecting would not cure an error.
func isPermanent(err error) bool {
	return errs.Has[*Error](err) || errs.Has[*wpd.LevelError](err) || errs.Has[*wpd.LimitError](err) ||
		errors.Is(err, wpd.ErrNotAllowed) || errors.Is(err, wpd.ErrInvalid) || errors.Is(err, wpd.ErrKey)
}

// connection connects once and streams one timeline. It returns nil if the next connection can make progress at once.
func (r *receiver) connection(ctx context.Context) error {
	setup, cancel := context.WithTimeout(ctx, setupWait)
	defer cancel()
	if err := r.checkNotElsewhere(setup); err != nil {
		return err
	}
	// With these timeouts the server frees the slots soon after this machine dies.
	s, err := r.DSN.connect(setup, map[string]string{"wal_sender_timeout": "10s", "idle_session_timeout": "1min"})
	if err != nil {
		return err
	}
	defer s.close()
	c, err := readCatalog(setup, ClientSource(r.client), r.Name)
	isNew := errors.Is(err, wpd.ErrNotFound)
	if isNew {
		c = &catalog{name: r.Name}
	} else if err != nil {
		return err
	}
	if err := c.admit(s); err != nil {
		return err
	}
	if r.Log.Encrypt && !r.checkedEncryption && !isNew {
		if r.checkedEncryption, err = encrypted(setup, r.client, controlLog(r.Name)); err != nil {
			return err
		} else if !r.checkedEncryption {
			return refuse(ErrConflict, "start under a new name with --encrypt", "database %s was created without encryption, and a log cannot be encrypted later", r.Name)
		}
	}
	if err := r.claimName(setup, s); errors.Is(err, errActive) {
		return r.standBy(setup, s)
	} else if err != nil {
		return err
	}
	if err := r.admitPlace(setup, s, c, isNew); err != nil {
		return err
	}
	if isNew {
		return r.createCatalog(setup)
	}
	slot, err := r.ensureSlot(setup, s, len(c.timelines) > 0)
	if sqlState(err) == codeNoSlot { // the error has freed the temporary slots
		r.warnOfSlots()
		slot, err = r.ensureSlot(setup, s, len(c.timelines) > 0)
	}
	if err != nil {
		return err
	}
	w, child, err := r.nextWAL(setup, s, c, slot)
	if err != nil {
		return err
	}
	err = r.stream(ctx, setup, s, c, w, child, slot)
	switch code := sqlState(err); {
	case code == codeFileMissing || errors.Is(err, errUnproven):
		s.close()
		return r.handleRemovedWAL(ctx, c, w, slot)
	case code == codeInUse: // by a receiver with another standby name, or by another program
		r.sayStandingBy()
		_ = retry.Sleep(ctx, time.Second) // Receive notices the end of ctx
		return nil
	case code == codeInvalidated:
		// READ_REPLICATION_SLOT does not show that a slot was invalidated for being idle.
		r.Logger.Warn("the server refuses the slot; replacing it", "slot", r.Slot, "error", err)
		if _, err := s.conn.ReceiveMessage(setup); err != nil { // the end of the refused command
			return err
		}
		return r.dropSlot(setup, s)
	}
	return err
}

// createCatalog creates an empty control log. The next connection checks it like any other, because another receiver may have been faster.
func (r *receiver) createCatalog(ctx context.Context) error {
	config := r.Log
	config.Durability = wpd.DurabilityBucket
	if _, err := r.client.Create(ctx, controlLog(r.Name), config); !errors.Is(err, wpd.ErrExists) {
		return err
	}
	return nil
}

// slot is a physical replication slot. The server keeps all WAL from restart on.
type slot struct {
	restart  Position
	timeline uint32
}

// ensureSlot creates the slot if it is missing, or if the server has invalidated it.
func (r *receiver) ensureSlot(ctx context.Context, s *server, expected bool) (slot, error) {
	var result slot
	read := "READ_REPLICATION_SLOT " + strconv.Quote(r.Slot)
	row, err := s.row(ctx, 3, read)
	if sqlState(err) == codeUnsupported {
		return result, refuse(wpd.ErrInvalid, "name another one with --slot", "slot %s is a logical slot; want a physical one", r.Slot)
	}
	if err == nil && row[1] == "" {
		if row[0] != "" {
			if err := r.dropSlot(ctx, s); err != nil {
				return result, err
			}
		}
		if err := s.createSlot(ctx, r.Slot, "PHYSICAL (RESERVE_WAL)"); err != nil {
			return result, err
		}
		r.createdSlot = true
		if expected {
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

// nextWAL returns the log to continue. If the server has left that timeline, it also returns the one that follows.
func (r *receiver) nextWAL(ctx context.Context, s *server, c *catalog, slot slot) (w *storedWAL, child *timeline, err error) {
	if c.system.Format == 0 {
		if err := c.append(ctx, r.client, record{System: &s.system}); err != nil {
			return nil, nil, err
		}
	}
	if len(c.timelines) == 0 {
		first, err := s.readTimeline(ctx, slot.timeline)
		if err != nil {
			return nil, nil, err
		}
		if err := r.addTimeline(ctx, c, first, slot.restart.segmentStart(c.segmentSize())); err != nil {
			return nil, nil, err
		}
	}
	if c.newest().ID == s.timeline.ID {
		w, err = c.openWAL(ctx, c.newest())
		return w, nil, err
	}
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
		return nil, nil, refuse(ErrConflict, "store this server under another name", "the server's timeline %d does not continue a timeline of database %s", s.timeline.ID, r.Name)
	}
	if child, err = s.readTimeline(ctx, next); err != nil {
		return nil, nil, err
	}
	w, err = c.openWAL(ctx, c.timeline(history[i].timeline))
	return w, child, err
}

// addTimeline fences the newest timeline, and starts the log of the next.
func (r *receiver) addTimeline(ctx context.Context, c *catalog, t *timeline, start Position) error {
	id := t.ID
	if len(c.timelines) > 0 {
		if err := fence(ctx, r.client, walLog(r.Name, c.newest().ID), uint64(id)); err != nil {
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
	if err := fence(ctx, r.client, name, uint64(id)); err != nil {
		return err
	}
	t.Log, t.Start = log.id, start
	return c.append(ctx, r.client, record{Timeline: t})
}

// fence ends the log's writer, and makes the log refuse all terms below this one.
func fence(ctx context.Context, client *wpd.Client, name string, term uint64) error {
	log, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx, wpd.ExclusiveAt64(term))
	if fenced, ok := errors.AsType[*wpd.FencedError](err); ok && fenced.What == "term" {
		return fence(ctx, client, name, fenced.Want)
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
	resume, stored := slot.restart.segmentStart(c.segmentSize()), max(w.end, c.gapEnd(w.ID))
	if fork, historic := s.forkOf(w.ID); historic {
		stored = min(stored, fork)
	}
	if resume == stored {
		resume = slot.restart // leaves a gap, so that no recovery crosses into WAL that is not proven to follow
	}
	if !r.AcceptGap || resume <= stored {
		cause := ""
		if r.createdSlot {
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
		t, err := s.readTimeline(ctx, slot.timeline)
		if err != nil {
			return err
		}
		return r.addTimeline(ctx, c, t, resume)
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
