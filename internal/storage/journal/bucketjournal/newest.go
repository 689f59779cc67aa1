package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/storage/journal"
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
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		newest uint64
		err    error
	}
	answers := make(chan answer, len(members))
	for _, m := range members {
		go func() {
			newest, err := s.newestIn(ctx, m, chainName{epoch, nonce})
			answers <- answer{newest, err}
		}()
	}
	need := journal.FenceQuorum(len(members))
	var bounds []uint64
	var problems []error
	for len(bounds) < need && len(members)-len(problems) >= need {
		if a := <-answers; a.err != nil {
			problems = append(problems, a.err)
		} else {
			bounds = append(bounds, a.newest)
		}
	}
	if len(bounds) < need {
		return 0, fmt.Errorf("%d of its %d journal buckets must answer: %w", need, len(members), journal.JoinProblems(problems))
	}
	return slices.Max(bounds), nil
}

// newestIn asks one member.
func (s *Set) newestIn(ctx context.Context, named fragment.JournalBucket, name chainName) (uint64, error) {
	b, store, err := s.find(ctx, named)
	if err != nil {
		return 0, err
	}
	newest, err := chainSlots{store, name}.newest(ctx)
	if err == nil {
		// Last, so that a bucket which was emptied at any time before does not pass for a short journal.
		err = checkIdentity(ctx, store, named.ID)
	}
	if err != nil {
		return 0, fmt.Errorf("journal bucket %s: %w", b.URL, err)
	}
	return newest, nil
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
