package keycompact

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/txn"
)

// entriesEnd returns the LSN after the last committed entry in [v.log.First, end), or v.log.First if there
// is none. A base ends with an entry, so markers, aborted and lost entries behind that one stay uncleaned.
func (v *visit) entriesEnd(ctx context.Context, end fragment.LSN) (fragment.LSN, error) {
	if v.log.Import != nil {
		return v.importedEnd(ctx, end)
	}
	var skips bool
	v.cfg.Meta.View(func(m *fsm.State) { skips = m.UsesTransactions() })
	if !skips && len(v.losses.accepted) == 0 {
		return end, nil
	}
	first := max(v.log.First, v.blank)
	for to, step := end, fragment.LSN(2); to > first; step *= 4 {
		from := to - min(step, to-first)
		stream, err := v.read(ctx, from, to)
		if err != nil {
			return 0, err
		}
		if n, last, err := txn.Count(ctx, stream); err != nil || n > 0 {
			return last, err
		}
		to = from
	}
	v.blank = max(v.blank, end)
	return v.log.First, nil
}
