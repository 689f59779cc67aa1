package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// While the original's receiver is down, one of another wpd cluster finds the slot and the standby name free. It would
// confirm commits that the original lacks, and let the server remove their WAL. So the settings log says where its
// receiver ran, and a receiver that runs elsewhere takes no place that the server shows to be in use.

// place is where a receiver stores the WAL, and through which slot.
type place struct {
	Origin string `json:"origin,omitempty"` // of the control log; a recovery or a restore changes it
	Slot   string `json:"slot,omitempty"`
	// Others are the receivers that this one has run beside. Their places stay theirs until it is admitted to them.
	Others []otherReceiver `json:"others,omitempty"`
}

// otherReceiver may belong to another wpd cluster.
type otherReceiver struct {
	Slot    string `json:"slot"`
	Standby string `json:"standby,omitempty"` // empty once this cluster has taken that name
}

// admitPlace refuses to take the place of another cluster's receiver. It sets r.place.
func (r *receiver) admitPlace(ctx context.Context, s *server, c *catalog, isNew bool) error {
	var last commitSettings
	var origin string
	if !isNew {
		log, err := r.client.Log(ctx, controlLog(r.Name))
		if err != nil {
			return err
		}
		if origin, err = log.CheckOrigin(ctx, "", 0); err != nil {
			return err
		}
		if last, err = c.readCommitSettings(ctx); err != nil {
			return err
		}
	}
	moved := last.Origin != "" && last.Origin != origin
	others, err := r.checkSlots(ctx, last, isNew || moved, s.standbyName, s.slotPosition)
	if err != nil {
		return err
	}
	if !isNew && last.Origin == "" {
		others = r.place.Others // from the connection that has created the database, if any
	}
	r.admitted = true
	r.place = place{Origin: origin, Slot: r.Slot, Others: others}
	if isNew || !moved && slices.Equal(others, last.Others) {
		return nil
	}
	// This comes before the slot is created, which another receiver of this cluster would take for a foreign one.
	last.place = r.place
	return c.storeCommitSettings(ctx, r.client, last)
}

// checkSlots refuses if the server has the slot of another receiver with the same slot or standby name. It returns
// the other receivers that remain. arrived says that no receiver has run in this cluster: earlier then is another
// cluster's. It is zero for a new database, whose earlier receiver is taken to have had the defaults.
func (r *receiver) checkSlots(ctx context.Context, earlier commitSettings, arrived bool, standby string, position func(context.Context, string) (Position, error)) (remaining []otherReceiver, _ error) {
	others := slices.Clone(earlier.Others)
	var slots []string
	why := fmt.Sprintf("the last receiver of database %s had another slot or standby name", r.Name)
	if arrived {
		others = append(others, otherReceiver{Slot: cmp.Or(earlier.Slot, slotName("wpd_", r.Name)), Standby: cmp.Or(earlier.Standby, defaultStandbyName)})
		slots = []string{r.Slot}
		why = fmt.Sprintf("this wpd cluster has no database %s", r.Name)
		if earlier.Origin != "" {
			why = fmt.Sprintf("database %s was recovered, restored or converted since its last receiver ran", r.Name)
		}
	}
	for _, other := range others {
		switch {
		case other.Slot == r.Slot:
			slots = append(slots, other.Slot)
		case other.Standby != "" && strings.EqualFold(other.Standby, standby):
			slots = append(slots, other.Slot)
			remaining = append(remaining, otherReceiver{Slot: other.Slot})
		default:
			remaining = append(remaining, other)
		}
	}
	if r.TakeOver || r.admitted {
		return remaining, nil
	}
	for _, slot := range slots {
		at, err := position(ctx, slot)
		if err != nil {
			return nil, err
		}
		if at != 0 {
			return nil, refuse(ErrConflict,
				"for a drill, give another --slot, and add application_name=drill to --dsn; if no other wpd cluster receives this server's WAL, run once with --take-over",
				"the server has the slot %s, and %s, so this receiver may take the place of another cluster's", slot, why)
		}
	}
	return remaining, nil
}
