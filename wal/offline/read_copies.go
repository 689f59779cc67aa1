package offline

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
)

// A read that meets damage goes on in a rebuild of the chain, as a recovery would make it. Verify has no rebuild,
// so it reports that damage.

// useCopies lets reads take lost entries from other objects. It also finds the ends that only a lost index had.
func (b *Bucket) useCopies(ctx context.Context) error {
	state := b.meta.state
	if state == nil && b.meta.chains != nil { // those of Options.Metadata
		return nil
	}
	if state == nil {
		state = fsm.New()
	}
	b.copies = copies.NewReader(b.store, b.cluster, state)
	for _, l := range b.logs {
		if len(l.places) == 0 {
			continue
		}
		p := l.places[len(l.places)-1]
		if !p.missing || !p.chain.unseeded {
			continue
		}
		end, found, err := b.copies.End(ctx, p.chain.epoch, l.ID)
		if err != nil {
			return err
		}
		if found && end.Attachment == p.attachment {
			l.End = max(l.End, end.End)
			l.Extents[len(l.Extents)-1].To = l.End
			l.txns = l.txns.Merge(end.Txns)
			p.missing = end.Unproven
		}
	}
	return nil
}

// loseStored is lose, for those of a place's entries that no other object has.
func (r *reading) loseStored(st *position, from, to fragment.LSN, key string, damage error) {
	from, to = max(from, r.next), min(to, r.to)
	if r.bucket.copies != nil && from < to && !r.over() {
		r.readCopies(copies.Entries{Epoch: r.chain.epoch, Log: st.log, Attachment: st.attachment, From: from, To: to}, key, damage)
	}
	r.lose(from, to, key, damage)
}

// readCopies yields what other objects have of some lost entries, and the losses before each.
func (r *reading) readCopies(lost copies.Entries, key string, damage error) {
	if r.halted = r.bucket.checkFresh(r.ctx); r.halted != nil { // a collection is no reason for a rebuild
		return
	}
	for b, err := range r.bucket.copies.Batches(r.ctx, lost) {
		if err == nil && b.Txn() != 0 {
			err = r.learnTransactions(lost)
		}
		if err != nil {
			r.halted = err
			return
		}
		r.lose(lost.From, b.From(), key, damage)
		r.stored(b.Key, b.Batch)
		if r.over() {
			return
		}
	}
}

// learnTransactions adds what the indexes know of the log's transactions. The lost object may have been the only
// fragment that told it.
func (r *reading) learnTransactions(lost copies.Entries) error {
	if lost.Log != r.log.ID || r.learnedFrom == lost.Epoch {
		return nil
	}
	end, _, err := r.bucket.copies.End(r.ctx, lost.Epoch, lost.Log)
	if err != nil {
		return err
	}
	informed := *r.log
	informed.txns = informed.txns.Merge(end.Txns)
	r.log = &informed
	r.learnedFrom = lost.Epoch
	return nil
}
