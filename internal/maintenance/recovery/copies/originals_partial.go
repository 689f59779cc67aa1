package copies

import (
	"context"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// An undo with incomplete originals gives up the damaged base for good, and with it every copy of that base. So it
// takes the cluster's newest backup, and a base of which neither that nor the bucket has a block.

// earlierInRun returns the base that the backup has for a log, if a later cleaning has replaced it. The attributes
// name only the base before the damaged one.
func (o *Originals) earlierInRun(u user) *fragment.Base {
	if o.run == nil {
		return nil
	}
	old, end := o.run.version(u.Log)
	// Where a log leaves its source's source, only the source's record tells.
	if lineage := u.lineage(); old == nil || !slices.Contains(lineage[:min(len(lineage), 2)], old.ID) {
		return nil
	}
	b := old.Base
	isEarlier := b != nil && b.Log < u.Base.Log && b.To <= min(end, u.Base.To)
	if !isEarlier || b.Start > u.Start() {
		return nil
	}
	return b.Trimmed(u.Start())
}

// mayGiveUp reports whether a log loses nothing with its base.
func (o *Originals) mayGiveUp(ctx context.Context, u user) (bool, error) {
	stored := o.bases[u.Base.Log]
	hasNewestBackup := o.run != nil && !o.run.Run().Time.Before(o.lastBackup.Truncate(time.Millisecond))
	if !hasNewestBackup || stored == nil {
		return false, nil
	}
	blocks := Undo{Entries: entriesIn(chainmeta.StoredExtents(stored), 1, u.Base.Directory)}
	if err := o.locate(ctx, &blocks); err != nil {
		return false, err
	}
	return len(blocks.InBucket)+len(blocks.InBackup) == 0, nil
}

// lackingLSNs counts those of Lost.
func (u *Undo) lackingLSNs() (n fragment.LSN) {
	for _, r := range u.Lost {
		n += r.To - r.From
	}
	return n
}

// lose adds entries of the log to Lost. They come in order.
func (u *Undo) lose(x Entries) {
	if n := len(u.Lost); n > 0 && u.Lost[n-1].To == x.From {
		u.Lost[n-1].To = x.To
		return
	}
	u.Lost = append(u.Lost, fsm.Range{From: x.From, To: x.To})
}
