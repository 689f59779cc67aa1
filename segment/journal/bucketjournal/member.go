package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// fencePatience is how long a sealer tries to create its fence. It leaves time to read before journal.FenceStall.
const fencePatience = 10 * time.Second

// member is one chain's journal.Member. It looks for its bucket when it is used, because that may not have answered yet.
type member struct {
	set    *Set
	named  fragment.JournalBucket
	all    []fragment.JournalBucket // the chain's members
	nonce  fragment.Nonce
	writer *writer // nil before the first call of Replicate
}

// Members implements journal.Buckets.
func (s *Set) Members(nonce fragment.Nonce, buckets []fragment.JournalBucket) []journal.Member {
	members := make([]journal.Member, len(buckets))
	for i, b := range buckets {
		members[i] = &member{set: s, named: b, all: buckets, nonce: nonce}
	}
	return members
}

// Replicate implements journal.Member. Calls must not overlap, and all must have the same arguments.
func (m *member) Replicate(ctx context.Context, epoch fragment.Epoch, src journal.Source) error {
	if m.writer == nil {
		b, store, err := m.set.find(ctx, m.named)
		if err != nil {
			return err
		}
		name := chainName{epoch, m.nonce}
		m.writer = startWriter(ctx, chainSlots{store: store, name: name}, m.named.ID, m.set.cfg.Budget, b.CreatePrice, len(m.all))
		m.set.mu.Lock()
		b.written[name] = m.writer.activity
		m.set.mu.Unlock()
	}
	return m.writer.replicate(src)
}

// Fence implements journal.Member.
func (m *member) Fence(ctx context.Context, epoch fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	name := chainName{epoch, m.nonce}
	b, store, err := m.set.find(ctx, m.named)
	if err != nil {
		return m.set.peekFormer(ctx, name, m.named, m.all, err, progress)
	}
	held, err := fenceAndRead(ctx, chainSlots{store: store, name: name, progress: progress, cache: m.set.cacheOf(b, name)}, m.named.ID)
	if err != nil {
		b.check.send() // so that Status shows whether this node can use the bucket
		return journal.Held{}, fmt.Errorf("journal bucket %s: %w", b.URL, err)
	}
	if !held.Intact {
		m.set.cfg.Logger.Warn("a journal bucket has no intact journal of a chain", "bucket", b.URL, "chain", epoch, "damage", held.Damage)
		held.Damage = fmt.Sprintf("journal bucket %s: %s", b.URL, held.Damage)
	}
	return held, nil
}

func fenceAndRead(ctx context.Context, slots chainSlots, id string) (journal.Held, error) {
	fencing, cancel := context.WithTimeout(ctx, fencePatience)
	defer cancel()
	t, end, err := slots.fence(fencing)
	if err != nil && fencing.Err() != nil && ctx.Err() == nil {
		// The bucket may refuse only writes. If the loss is accepted, its records must still be kept.
		held, peekErr := slots.peek(ctx)
		return withDamage(held, fmt.Errorf("it can be read, but not fenced: %w", err)), peekErr
	}
	if err != nil {
		return journal.Held{}, err
	}
	held, err := slots.read(ctx, t, end)
	if err != nil {
		return journal.Held{}, err
	}
	// Last, so that a bucket which was emptied at any time before does not pass for a short journal.
	err = checkIdentity(ctx, slots.store, id)
	if errors.Is(err, journal.ErrDamaged) {
		return withDamage(held, err), nil
	}
	return held, err
}
