package offline

import (
	"context"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// Stable returns the first LSN of the oldest transaction that has no marker in the bucket, or else End.
// A read ends there. In a backup it is End: no marker will follow, so such a transaction counts as aborted, as in a restore.
func (l *Log) Stable() fragment.LSN {
	if l.inBackup {
		return l.End
	}
	return visibility.Stable(l.txns, l.uncleaned(), l.End)
}

// Transactional reports whether the log may have LSNs that a read skips because of transactions or an import.
func (l *Log) Transactional() bool { return l.txns != nil || l.Fork != nil || l.Import != nil }

// advanceState is advanceLog for a state, whose transactions it keeps.
func (g *ledger) advanceState(s fragment.LogState, n uint64) {
	if st := g.stay(s.Log, s.Attachment); st != nil {
		st.txns = st.txns.Merge(s.Txns)
		g.advanceTo(st, s.End, n)
	}
}

// lastCommitted turns o.Last into o.From. If that lies in the base, it raises o.Last by the skipped LSNs instead.
func (b *Bucket) lastCommitted(ctx context.Context, l *Log, o ReadOptions) (ReadOptions, error) {
	from, lacks, err := visibility.Last(l.uncleaned(), l.Stable(), o.Last, func(from, to fragment.LSN, most uint64) (n uint64, end fragment.LSN, _ error) {
		for e, err := range b.Read(ctx, l, ReadOptions{From: from, To: to, Limit: most, Cleaning: o.Cleaning}) {
			if err == nil {
				n, end = n+1, e.LSN+1
			} else if !errs.Has[*api.DataLossError](err) { // the read that follows reports a loss
				return 0, 0, err
			}
		}
		return n, end, nil
	})
	if lacks > 0 {
		o.From = 0
		o.Last = uint64(l.End-from) + min(lacks, math.MaxInt64)
	} else {
		o.From = from
		o.Last = 0
	}
	return o, err
}
