package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/wpd-io/wpd"
)

// Two wpd clusters can have a database of the same name, for example production and a restore drill. Their
// receivers look alike to the server. If one took over from the other, commits would be in only one cluster,
// and a fence would not stop the primary. The slot tells them apart: its receiver confirms only stored WAL.

// newSlotWait is how long a new slot, which starts at the server's position, may be ahead of WAL that does not grow.
const newSlotWait = 5 * time.Second

// slotPosition returns how far a slot is confirmed; 0 if there is no such slot.
func (s *server) slotPosition(ctx context.Context, name string) (Position, error) {
	row, err := s.row(ctx, 2, "READ_REPLICATION_SLOT "+strconv.Quote(name))
	if sqlState(err) == codeUnsupported || err == nil && row[1] == "" {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return ParsePosition(row[1])
}

func storesElsewhere(confirmed Position) string {
	return fmt.Sprintf("a receiver has confirmed WAL up to %v that this wpd cluster lacks, so it seems to write to another cluster", confirmed)
}

// storedEnd returns the end of the newest timeline's WAL; 0 if there is none.
func (r *receiver) storedEnd(ctx context.Context) (Position, error) {
	c, err := openCatalog(ctx, ClientSource(r.client), r.Name)
	if errors.Is(err, wpd.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	w, err := c.openWAL(ctx, c.newest())
	if err != nil {
		return 0, err
	}
	return w.end, nil
}

// slotWatch is what a receiver that stands by has seen of the active one.
type slotWatch struct {
	confirmed, stored Position
	aheadSince        time.Time // since when confirmed has been beyond stored
	sameCluster       bool      // the stored WAL has grown
}

// watch compares the slot with the stored WAL. It reports whether the active receiver writes to another cluster.
func (w *slotWatch) watch(ctx context.Context, r *receiver, s *server) (bool, error) {
	if w.sameCluster {
		return false, nil
	}
	confirmed, err := s.slotPosition(ctx, r.Slot)
	if err != nil || confirmed <= w.stored {
		w.aheadSince = time.Time{}
		return false, err
	}
	stored, err := r.storedEnd(ctx)
	if err != nil {
		return false, err
	}
	w.sameCluster = w.confirmed != 0 && stored != w.stored
	w.confirmed, w.stored = confirmed, stored
	if w.sameCluster || confirmed <= stored {
		return false, nil
	}
	if w.aheadSince.IsZero() {
		w.aheadSince = time.Now()
	}
	return time.Since(w.aheadSince) >= newSlotWait, nil
}

// checkNotElsewhere keeps a receiver from taking over from one of another cluster. Its error does not end
// the process, because a restarted one would have forgotten that. The suspicion ends if the stored WAL grows.
func (r *receiver) checkNotElsewhere(ctx context.Context) error {
	if r.elsewhere == nil {
		return nil
	}
	stored, err := r.storedEnd(ctx)
	if err != nil {
		return err
	}
	if stored == r.elsewhere.stored {
		return errors.New(storesElsewhere(r.elsewhere.confirmed) + "; this receiver will not take over. Check --addr, or retire the other receiver and restart this one")
	}
	r.elsewhere = nil
	return nil
}
