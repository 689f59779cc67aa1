package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// peekAttempts bounds how often a peek begins again because a running writer has deleted slots.
const peekAttempts = 8

var errOvertaken = errors.New("a running writer deletes its slots faster than they are read")

// Unfenced returns a view of a Set whose members answer a fence without being changed. A writer
// may go on afterwards, so the answers serve only a preview.
func Unfenced(s *Set) journal.Buckets { return unfencedSet{s} }

type unfencedSet struct{ *Set }

func (u unfencedSet) Members(nonce fragment.Nonce, buckets []fragment.JournalBucket) []journal.Member {
	members := make([]journal.Member, len(buckets))
	for i, b := range buckets {
		members[i] = unfencedMember{set: u.Set, named: b, all: buckets, nonce: nonce}
	}
	return members
}

type unfencedMember struct {
	set   *Set
	named fragment.JournalBucket
	all   []fragment.JournalBucket // the chain's members
	nonce fragment.Nonce
}

func (unfencedMember) Replicate(context.Context, fragment.Epoch, journal.Source) error {
	return errors.ErrUnsupported
}

func (m unfencedMember) Fence(ctx context.Context, epoch fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	name := chainName{epoch, m.nonce}
	b, store, err := m.set.find(ctx, m.named)
	if err != nil {
		return m.set.peekFormer(ctx, name, m.named, m.all, err, progress)
	}
	held, err := chainSlots{store: store, name: name, progress: progress, cache: m.set.cacheOf(b, name)}.peek(ctx)
	if err != nil {
		return journal.Held{}, fmt.Errorf("journal bucket %s: %w", b.URL, err)
	}
	if !held.Intact {
		held.Damage = fmt.Sprintf("journal bucket %s: %s", b.URL, held.Damage)
	}
	return held, nil
}

// peekFormer answers for a member that no bucket is known to be, for the reason missing. A bucket that has lost
// its identity may still have slots, and the nonce in their keys shows that they are the chain's. It may have been
// emptied in between, so the answer is never intact.
func (s *Set) peekFormer(ctx context.Context, name chainName, named fragment.JournalBucket, all []fragment.JournalBucket, missing error, progress journal.Progress) (journal.Held, error) {
	var joined journal.Held
	found := false
	for _, b := range s.formerMembers(named, all) {
		slots := chainSlots{store: b.store, name: name, progress: progress}
		listed, err := slots.list(ctx)
		if err != nil {
			return journal.Held{}, fmt.Errorf("%w; journal bucket %s: %w", missing, b.URL, err)
		}
		if len(listed) == 0 {
			continue
		}
		held, err := slots.peek(ctx)
		if err != nil {
			return journal.Held{}, fmt.Errorf("%w; journal bucket %s: %w", missing, b.URL, err)
		}
		joined = journal.Join(joined, held)
		found = true
	}
	if !found {
		return journal.Held{}, missing
	}
	return withDamage(joined, fmt.Errorf("%w; slots of the chain are left, and an accepted loss keeps their entries", missing)), nil
}

// formerMembers returns the buckets that answer, and that may have been the member named. A bucket at the URL of
// another missing member is left to that one, so that each is usually read once.
func (s *Set) formerMembers(named fragment.JournalBucket, all []fragment.JournalBucket) (former []*bucket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.buckets {
		answers := b.err == nil || errors.Is(b.err, errEmpty) || errors.Is(b.err, journal.ErrDamaged)
		taken := slices.ContainsFunc(all, func(m fragment.JournalBucket) bool {
			return m.ID == b.identity.ID || m.URL == b.URL && m.URL != named.URL && s.memberLocked(m.ID) == nil
		})
		if answers && !taken && b.store != nil && s.owner != nil && b.foreign == nil {
			former = append(former, b)
		}
	}
	return former
}

// peek returns what a fence would find. A running writer deletes only slots below its keep, so damage
// counts only if that has stood still meanwhile. Errors: errOvertaken.
func (c chainSlots) peek(ctx context.Context) (held journal.Held, _ error) {
	var keep uint64 // of the last read
	for range peekAttempts {
		t, err := c.findTop(ctx)
		if errors.Is(err, fs.ErrNotExist) { // deleted since the listing
			continue
		}
		if err != nil || t.header.keep == keep {
			return held, err
		}
		keep = t.header.keep
		if held, err = c.readUnfenced(ctx, t); err != nil || held.Intact {
			return held, err
		}
	}
	return held, errOvertaken
}

// readUnfenced reads up to the slot that has the fence, or would get it.
func (c chainSlots) readUnfenced(ctx context.Context, t top) (journal.Held, error) {
	end := t.header.done + 1
	for ; end <= t.slot; end++ {
		h, err := c.header(ctx, end)
		if errors.Is(err, fs.ErrNotExist) || h.fence {
			break
		}
		if err != nil && !errors.Is(err, journal.ErrDamaged) { // the read of the records reports damage
			return journal.Held{}, err
		}
	}
	return c.read(ctx, t, end)
}
