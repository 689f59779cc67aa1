package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// Items that together keep less than 1/minorShare of the trash's bytes go only after the larger ones.
const minorShare = 100

// relieving returns the items whose purge would relieve the shortage of space, in their order.
func (s *Service) relieving(ctx context.Context, items []*fsm.TrashItem) ([]*fsm.TrashItem, error) {
	sizes, err := s.trashSizes(ctx)
	lacking := s.confirmedShortfall(ctx)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if !s.TrashYields() { // the shortage has ended meanwhile
		return nil, nil
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot tell how much space each item of the trash keeps", "err", err)
		if s.Full() != nil { // any item may be the one that stops appends
			return items, nil
		}
	}
	var total int64
	for _, item := range items {
		total += int64(sizes[item.ID])
	}
	if total < lacking { // appends would wait even without the trash
		s.sparedBytes.Store(total)
		return nil, nil
	}
	return withoutSmallest(items, sizes, s.leastRelief(lacking)), nil
}

// confirmedShortfall waits for Full to agree before it returns 0, because Full lags behind a disk on which space was
// just freed. A disk that stays full without a shortfall lacks something else, for example inodes.
func (s *Service) confirmedShortfall(ctx context.Context) int64 {
	lacking := s.shortfall()
	if lacking == 0 && s.awaitRoom(ctx) != nil {
		return s.shortfall()
	}
	return lacking
}

// AdviseTrash adds to the error of a full disk why the trash stays, and how to purge it. Its size is an estimate,
// so the operator may know better. A trash that is negligible beside the shortfall is not mentioned.
func (s *Service) AdviseTrash(full error) error {
	spared := s.sparedBytes.Load()
	lacking := s.shortfall()
	matters := lacking/minorShare < spared && spared < lacking
	if !matters || !s.staysFull() || len(s.trashItems()) == 0 {
		return full
	}
	return fmt.Errorf("%w; appends lack %.1f MiB, and the trash keeps only about %.1f MiB, so it stays until that is enough; wpd gc run --keep-trash=false purges it anyway",
		full, float64(lacking)/(1<<20), float64(spared)/(1<<20))
}

// leastRelief returns how many bytes the smallest items must free to be worth their loss. While appends go on, that is half of the space
// that they have left, so a small item goes late or never. Then it is half of what they lack, so larger items go first.
func (s *Service) leastRelief(lacking int64) uint64 {
	if s.Full() != nil {
		return uint64(lacking / 2)
	}
	return uint64(max(lacking, s.headroom()) / 2)
}

// withoutSmallest leaves out the smallest items, as long as they keep less than least bytes together.
func withoutSmallest(items []*fsm.TrashItem, sizes map[fragment.LogID]uint64, least uint64) []*fsm.TrashItem {
	var total uint64
	for _, item := range items {
		if !beingRestored(item) {
			total += sizes[item.ID]
		}
	}
	least = max(least, total/minorShare)
	bySize := slices.SortedFunc(slices.Values(items), func(a, b *fsm.TrashItem) int {
		return cmp.Or(cmp.Compare(sizes[a.ID], sizes[b.ID]), cmp.Compare(b.ID, a.ID))
	})
	spared := make(map[fragment.LogID]bool)
	var sum uint64
	for _, item := range bySize {
		sum += sizes[item.ID]
		spared[item.ID] = sum < least
	}
	return slices.DeleteFunc(slices.Clone(items), func(item *fsm.TrashItem) bool { return spared[item.ID] })
}

// trashSizes estimates the bytes that only each item keeps. Entries that several items keep count for the
// newest, so a purge changes the sizes of the others. With an error, sizes may be missing or too small.
func (s *Service) trashSizes(ctx context.Context) (map[fragment.LogID]uint64, error) {
	noTrims := func(context.Context) ([]fsm.Expiry, error) { return nil, nil }
	src, err := s.Forecast(ctx, noTrims, nil)
	if err != nil {
		return nil, err
	}
	usage, err := SurveyUsage(ctx, src, "", api.RequestRates{}, time.Hour)
	if err != nil {
		return nil, fmt.Errorf("survey the bucket: %w", err)
	}
	sizes := make(map[fragment.LogID]uint64)
	for _, item := range usage.Trash {
		sizes[fragment.LogID(item.ID)] = item.Bytes
	}
	if len(usage.Skipped) > 0 {
		return sizes, errors.New(usage.Skipped[0])
	}
	return sizes, nil
}
