package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// While the original's receiver is down, one of another wpd cluster finds the slot and the standby name free. It would
// confirm commits that the original lacks, and let the server remove their WAL. So the settings log says where its
// receiver ran, and a receiver that runs elsewhere takes no place that the server shows to be in use.

// place is where a receiver stores the WAL, and through which slot.
type place struct {
	Origin string `json:"origin,omitempty"` // of the control log; a recovery or a restore changes it
	Slot   string `json:"slot,omitempty"`
}

// admitPlace refuses to take the place of another cluster's receiver. It sets r.place, unless the database is new.
func (r *receiver) admitPlace(ctx context.Context, s *server, c *catalog, isNew bool) error {
	var last commitSettings
	if !isNew {
		log, err := r.client.Log(ctx, controlLog(r.Name))
		if err != nil {
			return err
		}
		origin, err := log.CheckOrigin(ctx, "", 0)
		if err != nil {
			return err
		}
		r.place = place{Origin: origin, Slot: r.Slot}
		if last, err = c.readCommitSettings(ctx); err != nil {
			return err
		}
	}
	moved := last.Origin != "" && last.Origin != r.place.Origin
	if !r.admitted && (isNew || moved) {
		if err := r.checkSlots(ctx, last, s.standbyName, s.slotPosition); err != nil {
			return err
		}
	}
	r.admitted = true
	if !moved {
		return nil
	}
	// This comes before the slot is created, which another receiver of this cluster would take for a foreign one.
	last.place = r.place
	return c.storeCommitSettings(ctx, r.client, last)
}

// checkSlots refuses if the server has the receiver's slot, or that of an earlier receiver with the same standby name.
// earlier is zero for a new database, whose earlier receiver is taken to have had the defaults.
func (r *receiver) checkSlots(ctx context.Context, earlier commitSettings, standby string, position func(context.Context, string) (Position, error)) error {
	if r.TakeOver {
		return nil
	}
	slots := []string{r.Slot}
	if strings.EqualFold(standby, cmp.Or(earlier.Standby, defaultStandbyName)) {
		slots = append(slots, cmp.Or(earlier.Slot, slotName("wpd_", r.Name)))
	}
	why := fmt.Sprintf("this wpd cluster has no database %s", r.Name)
	if earlier.Origin != "" {
		why = fmt.Sprintf("database %s was recovered, restored or converted since its last receiver ran", r.Name)
	}
	for _, slot := range slots {
		at, err := position(ctx, slot)
		if err != nil {
			return err
		}
		if at != 0 {
			return refuse(ErrConflict,
				"for a drill, give another --slot, and add application_name=drill to --dsn; if no other wpd cluster receives this server's WAL, run once with --take-over",
				"the server has the slot %s, and %s, so this receiver may take the place of another cluster's", slot, why)
		}
	}
	return nil
}
