package backup

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/segment"
)

// lookahead is the two buckets, for objects that the walking goroutine needs in order.
type lookahead struct{ source, target *segment.ReadAhead }

// readAhead sets p.ahead until stop is called. keys yields each key, and whether the target has it. Only
// the others are read ahead from the source.
func (p *pass) readAhead(ctx context.Context, keys iter.Seq2[string, bool]) (stop func()) {
	chosen := func(inTarget bool) iter.Seq[string] {
		return func(yield func(string) bool) {
			for key, has := range keys {
				if has == inTarget && !yield(key) {
					return
				}
			}
		}
	}
	p.ahead = lookahead{source: segment.NewReadAhead(ctx, p.Source, chosen(false)), target: segment.NewReadAhead(ctx, p.Target, chosen(true))}
	return func() {
		p.ahead.source.Close()
		p.ahead.target.Close()
	}
}
