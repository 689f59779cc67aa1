package bucketjournal

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

var (
	errSealing  = errors.New("the chain is being sealed")
	errNoRecord = errors.New("it has no record of the chain")
)

// StartReading takes the place of Claim in a process that only calls Newest. From then on the Set
// logs the buckets that cannot be used.
func (s *Set) StartReading() {
	s.update(func() { s.reads = true })
}

// Newest implements journal.Newest. It changes nothing in the buckets, and must follow Check.
//
// A committed record is in a quorum of the members, so any fence quorum has one of those. That member
// lists the record's slot or a later one, unless the slot was deleted after an upload or a seal.
func (s *Set) Newest(ctx context.Context, epoch fragment.Epoch, nonce fragment.Nonce, members []fragment.JournalBucket) (uint64, error) {
	bounds, err := askMembers(ctx, s, chainName{epoch, nonce}, members, journal.FenceQuorum(len(members)), chainSlots.newest)
	if err != nil {
		return 0, err
	}
	return slices.Max(bounds), nil
}

// newest returns the last fragment with content in the slots that exist throughout the call.
func (c chainSlots) newest(ctx context.Context) (uint64, error) {
	var highest uint64
	for key, err := range c.store.List(ctx, c.prefix(), "") {
		if err != nil {
			return 0, err
		}
		if key == c.stopKey() {
			return 0, errSealing
		}
		if n, ok := c.slotOf(key); ok {
			highest = max(highest, n)
		}
	}
	if highest == 0 {
		return 0, errNoRecord
	}
	switch h, err := c.header(ctx, highest); {
	case errors.Is(err, fs.ErrNotExist):
		return 0, nil // its records and all earlier ones are uploaded, or the chain is sealed
	case err != nil:
		return 0, err
	case h.fence:
		return 0, errSealing
	default:
		return h.newest, nil
	}
}
