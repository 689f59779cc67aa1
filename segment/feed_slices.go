package segment

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// slicesQueueMax is the number of queued frames from which a feed gets no slices. A follower that is behind reads
// the bucket instead. Every other frame has slices, and a stuck send holds a second such queue, so they stay below 1 MB.
const slicesQueueMax = 48

// publishSlicesLocked queues in each feed the slices of a durable fragment that its follower has subscribed to. The
// fragment's own message must follow.
func (s *openSegment) publishSlicesLocked(frozen *fragment.Frozen) {
	for f := range s.feeds {
		if f.slow || len(f.frames) >= slicesQueueMax {
			continue
		}
		if chosen := f.subscription.choose(frozen.Directory.Slices); len(chosen) > 0 {
			f.put(slicesMessage(s.now(), frozen, chosen))
		}
	}
}

// slicesMessage has slices as the bucket stores them, so those of an encrypted log stay encrypted.
func slicesMessage(at uint64, f *fragment.Frozen, chosen []int) [][]byte {
	body := appendNumbers(nil, at)
	for _, i := range chosen {
		body = appendNumbers(body, uint64(i))
		for _, b := range f.Batches[i] {
			body = append(body, b.Bytes()...)
		}
	}
	return frames(feedSlices, body)
}

// holdSlices keeps a message of slices until their fragment's directory arrives.
func (f *Follower) holdSlices(b *feedBody) error {
	switch {
	case f.feed.slices != nil:
		return errors.New("the slices before it have no fragment")
	case len(b.b) == 0 || len(b.b) > FeedFrameMax:
		return fmt.Errorf("%d bytes of slices, want 1 to %d", len(b.b), FeedFrameMax)
	}
	f.feed.slices = bytes.Clone(b.b)
	return nil
}

// cacheSlices verifies the held slices against their fragment's directory, as if they came from the bucket, and puts
// them into the cache. It caches none unless all are intact.
func (f *Follower) cacheSlices(l link) error {
	held := f.feed.slices
	if held == nil {
		return nil
	}
	f.feed.slices = nil
	found := make(map[fragment.LogID][]fragment.Batch)
	for b := (&feedBody{b: held}); len(b.b) > 0; {
		i := b.number()
		if b.err != nil {
			return b.err
		}
		if i >= uint64(len(l.directory.Slices)) {
			return fmt.Errorf("slice %d of object %d, which has %d", i, l.n, len(l.directory.Slices))
		}
		s := l.directory.Slices[i]
		n := min(uint64(s.Length), uint64(len(b.b))) // ReadRow refuses a slice that is cut off
		batches, err := fragment.ReadRow(s.Log, s.Attachment, f.chain.Epoch, s.Row(fragment.ObjectID{N: l.n}), b.b[:n:n])
		if err != nil {
			return fmt.Errorf("slice %d of object %d: %w", i, l.n, err)
		}
		found[s.Log] = batches
		b.b = b.b[n:]
	}
	if f.opts.Cache != nil {
		f.opts.Cache.insert(&cached{key: cacheKey{epoch: f.chain.Epoch, n: l.n}, bytes: int64(cap(held)), slices: found, class: classTail})
	}
	return nil
}
