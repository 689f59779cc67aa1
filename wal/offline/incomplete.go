package offline

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// journalsMayHaveMore reports whether the chain may have committed records that the bucket lacks.
func (b *Bucket) journalsMayHaveMore(c *chain) bool {
	if b.run != nil && b.run.Incomplete == 0 { // the writers have uploaded for the backup
		return false
	}
	journaled := c.meta != nil && c.meta.Kind == fsm.KindJournal || c.opening != nil && c.opening.Type == fragment.OpeningJournal
	return journaled && !c.sealed && b.meta.mayGrow(c.epoch)
}

// mayBeIncomplete is Log.MayBeIncomplete. A log's attach record is uploaded before its first acknowledgement on a
// chain, and all its entries are before it is detached. So only its last place counts.
func (b *Bucket) mayBeIncomplete(places []*place) bool {
	if len(places) == 0 {
		return false
	}
	last := places[len(places)-1]
	detached := b.meta.extents[last.attachment].End != 0
	return !detached && b.journalsMayHaveMore(last.chain)
}
