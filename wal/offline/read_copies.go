package offline

import (
	"context"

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
