package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/segment"
)

// badEntries are entries that can't be decoded although their batch is intact.
type badEntries struct {
	log        fragment.LogID
	attachment fragment.Attachment
	from, to   fragment.LSN
	err        error
}

// entryFindings is what checkEntries found in an object.
type entryFindings struct {
	bad       []badEntries
	unchecked int     // batches whose key was unavailable
	why       []error // for each log with such batches
}

// wholeObjects makes a scan check every byte and every entry.
func (b *Bucket) wholeObjects(ctx context.Context) segment.ScanOptions {
	return segment.ScanOptions{Whole: true, Visit: func(x *segment.Scanned) { x.Note = b.checkEntries(ctx, x) }}
}

// checkEntries decodes every entry of an object. It runs in parallel.
func (b *Bucket) checkEntries(ctx context.Context, x *segment.Scanned) (f entryFindings) {
	var d fragment.Decrypter
	var turn memlimit.LargeBatchTurn
	defer turn.Release()
	for _, c := range x.Contents {
		key := b.keyOf(c.Log)
		for i, stored := range c.Batches {
			plain, err := b.keys().Decrypt(ctx, &d, stored, c.Log, key)
			if err == nil {
				err = turn.TakeFor(ctx, plain)
			}
			if err != nil && !errors.Is(err, fragment.ErrAuthentication) {
				f.unchecked, f.why = f.unchecked+len(c.Batches)-i, append(f.why, err)
				break
			}
			n := 0
			if err == nil {
				n, err = countEntries(plain)
			}
			if err != nil {
				f.bad = append(f.bad, badEntries{c.Log, c.Attachment, stored.From() + fragment.LSN(n), stored.To(), err})
			}
		}
	}
	return f
}

// countEntries walks the entries of a batch.
func countEntries(b fragment.Batch) (n int, err error) {
	entries, err := b.Entries()
	if err != nil {
		return 0, err
	}
	for {
		if _, ok := entries.Next(); !ok {
			return n, entries.Err()
		}
		n++
	}
}

// entries reports what checkEntries found.
func (cc *chainCheck) entries(x *segment.Scanned) {
	f, _ := x.Note.(entryFindings)
	cc.verifier.unchecked += f.unchecked
	for _, why := range f.why {
		cc.verifier.whyUnchecked = why
		if e, ok := errors.AsType[*keyError](why); ok {
			cc.verifier.lacking[e.key] = e.cause
		}
	}
	for _, e := range f.bad { // without StoredBy, so that no copy of the same batch passes for a repair
		cc.verifier.lost(Problem{Kind: KindCorrupt, Object: x.Key, Log: e.log, Name: cc.name(e.log), Attachment: e.attachment,
			From: e.from, To: e.to, Detail: fmt.Sprintf("the batch is whole, its entries are not: %v", e.err)})
	}
}
