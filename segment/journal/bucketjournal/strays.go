package bucketjournal

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// straySweepEvery is how often a node looks for slots that have arrived after their chain's sweep. That lists the
// fences of all chains, so it is rare.
const straySweepEvery = 24 * time.Hour

func (s *Set) runStraySweeps(b *bucket) {
	for pause := sweepEvery; retry.Sleep(s.life, pause) == nil; {
		pause = straySweepEvery
		if err := s.sweepStrays(s.life, b); err != nil && s.life.Err() == nil {
			s.cfg.Logger.Warn("the late slots of sealed chains could not be deleted; retrying", "bucket", b.URL, "err", err)
			pause = sweepEvery
		}
	}
}

// sweepStrays deletes the records of sealed chains that have no marker. They come from a create that was
// sent twice, or from a writer that was paused.
func (s *Set) sweepStrays(ctx context.Context, b *bucket) error {
	s.mu.Lock()
	store := b.store
	id := b.identity.ID
	problem := s.problemLocked(b)
	s.mu.Unlock()
	if problem != nil {
		return nil // its checks report that
	}
	slots := make(map[chainName]int) // without the fence that goes with a stop
	for key, err := range store.List(ctx, slotsPrefix, "") {
		if err != nil {
			return err
		}
		folder, last, _ := strings.Cut(strings.TrimPrefix(key, slotsPrefix), "/")
		switch name, ok := parseChainName(folder); {
		case !ok:
		case last == stopName:
			slots[name]--
		default:
			slots[name]++
		}
	}
	maps.DeleteFunc(slots, func(name chainName, count int) bool { return count <= 0 || !s.sealed(name.epoch) })
	marked, err := unswept(ctx, store)
	if err != nil {
		return err
	}
	if err := checkIdentity(ctx, store, id); err != nil { // as in sweep
		return err
	}
	var failures []error
	for name := range slots {
		if !slices.Contains(marked, name) {
			failures = append(failures, chainSlots{store: store, name: name}.deleteRecords(ctx))
		}
	}
	return errors.Join(failures...)
}
