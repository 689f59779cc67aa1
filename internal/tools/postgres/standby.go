package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// The server takes a confirmation from any standby of a name. If the receivers of two databases had the same
// one, a commit would be in only one of them, and fencing one would not stop the primary.

const (
	defaultStandbyName = "wpd"
	// standbyPoll is how often a receiver that stands by looks for the active one.
	standbyPoll = 200 * time.Millisecond
	// releaseWait is how long a session that ends may take from dropping one temporary slot to the next.
	releaseWait = 5 * time.Second
)

// errActive means that another receiver of the same database streams.
var errActive = errors.New("another receiver is active")

// nameSlots are the slots that say which database has a standby name. They keep no WAL. A replication
// connection can look a slot up by its name, but cannot list slots or standbys. Any error in a session
// drops its temporary slots.
type nameSlots struct {
	active  string // temporary: a receiver of this database has the name
	taken   string // temporary: a receiver of some database has the name
	refused string // this database lost the name to another. It must not get it while the other's receiver is down
}

func (s *server) nameSlots(database string) nameSlots {
	standby, key := strings.ToLower(s.standbyName), slotName("wpd_", database)
	if standby != defaultStandbyName {
		key += " " + standby
	}
	return nameSlots{active: slotName("wpdactive_", key), taken: slotName("wpdname_", standby), refused: slotName("wpdrefused_", key)}
}

func (s *server) hasSlot(ctx context.Context, name string) (bool, error) {
	row, err := s.row(ctx, 1, "READ_REPLICATION_SLOT "+strconv.Quote(name))
	return err == nil && row[0] != "", err
}

func (s *server) createSlot(ctx context.Context, name, options string) error {
	_, err := s.row(ctx, 1, "CREATE_REPLICATION_SLOT "+strconv.Quote(name)+" "+options)
	return err
}

// claimName takes the standby name for as long as the connection lasts.
func (r *receiver) claimName(ctx context.Context, s *server) error {
	slots := s.nameSlots(r.Name)
	refusal := refuse(ErrConflict,
		fmt.Sprintf("add application_name=%s to --dsn; or retire the other receiver, and run SELECT pg_drop_replication_slot('%s')", slotName("wpd_", r.Name), slots.refused),
		"the standby name %s belongs to the receiver of another database on this server, and each needs its own", s.standbyName)
	if refused, err := s.hasSlot(ctx, slots.refused); err != nil || refused {
		return cmp.Or(err, refusal)
	}
	if active, err := s.hasSlot(ctx, slots.active); err != nil || active {
		return cmp.Or(err, errActive)
	}
	errActiveSlot := s.createSlot(ctx, slots.active, "TEMPORARY PHYSICAL")
	if sqlState(errActiveSlot) == codeDuplicate {
		return errActive
	} else if errActiveSlot != nil && sqlState(errActiveSlot) != codeNoSlot {
		return errActiveSlot
	}
	for deadline := time.Now().Add(releaseWait); ; {
		taken, err := s.hasSlot(ctx, slots.taken)
		switch {
		case err != nil:
			return err
		case !taken:
			if err = s.createSlot(ctx, slots.taken, "TEMPORARY PHYSICAL"); sqlState(err) == codeNoSlot {
				r.warnOfSlots()
				return nil
			}
			return cmp.Or(err, errActiveSlot)
		case time.Now().After(deadline):
			if err := s.createSlot(ctx, slots.refused, "PHYSICAL"); err != nil {
				r.Logger.Warn("the server could not record the refusal, so do not restart this receiver with the same name", "error", err)
			}
			return refusal
		}
		if err := retry.Sleep(ctx, standbyPoll/10); err != nil {
			return err
		}
	}
}

func (r *receiver) warnOfSlots() {
	if !r.warnedOfSlots {
		r.Logger.Warn("the server has no slots to spare, so a second receiver with this standby name would not be noticed; raise max_replication_slots")
	}
	r.warnedOfSlots = true
}

// standBy waits until the receiver that streams seems to be gone, or ctx ends.
func (r *receiver) standBy(ctx context.Context, s *server) error {
	var slot slotWatch
	// The first poll is silent: the slot may be that of this receiver's last connection.
	for retry.Sleep(ctx, standbyPoll) == nil {
		active, err := s.hasSlot(ctx, s.nameSlots(r.Name).active)
		if ctx.Err() != nil {
			break
		}
		if err != nil || !active {
			return err
		}
		r.sayStandingBy()
		if elsewhere, err := slot.watch(ctx, r, s); elsewhere {
			r.elsewhere = &slot
			break
		} else if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

func (r *receiver) sayStandingBy() {
	if !r.standing {
		r.Logger.Info("standing by: another receiver has the slot", "slot", r.Slot)
	}
	r.standing = true
}

// nameHolder reports whether a receiver of the database has the standby name, and whether that of another has.
func (s *server) nameHolder(ctx context.Context, database string) (ours, other bool, err error) {
	slots := s.nameSlots(database)
	// A receiver that connects creates active first. Reading taken twice leaves out one that has just ended.
	var has [4]bool
	for i, name := range []string{slots.refused, slots.taken, slots.active, slots.taken} {
		if has[i], err = s.hasSlot(ctx, name); err != nil {
			return false, false, err
		}
	}
	refused := has[0]
	taken := has[1] && has[3]
	active := has[2]
	ours = active && !refused
	other = refused || taken && !active
	return ours, other, nil
}
