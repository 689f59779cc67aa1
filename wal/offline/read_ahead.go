package offline

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// readAhead makes b read these objects ahead, until stop is called. No other goroutine may use b at either call.
func (b *Bucket) readAhead(ctx context.Context, keys iter.Seq[string]) (stop func()) {
	ahead := segment.NewReadAhead(ctx, b.store, keys)
	b.store = ahead
	return func() {
		b.store = ahead.Store
		ahead.Close()
	}
}

// surveyKeys yields the keys that some surveys will probably read. It takes their positions before they begin.
func surveyKeys(surveys []*surveyor) iter.Seq[string] {
	var all []iter.Seq[string]
	for _, s := range surveys {
		all = append(all, s.keys())
	}
	return func(yield func(string) bool) {
		for _, keys := range all {
			for key := range keys {
				if !yield(key) {
					return
				}
			}
		}
	}
}

// objectKeys yields the keys of the chains' listed objects, in the order of a walk. With indexes, the key of each
// index comes before that of its first object.
func objectKeys(chains []*chain, indexes bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, c := range chains {
			var waiting []indexKey
			if indexes {
				waiting = c.indexes
			}
			for _, run := range c.listed.Runs {
				for n := run.From; n < run.To; n++ {
					for ; len(waiting) > 0 && waiting[0].from <= n; waiting = waiting[1:] {
						if !yield(waiting[0].key) {
							return
						}
					}
					if !yield(fragment.ChainKey(c.epoch, n)) {
						return
					}
				}
			}
		}
	}
}
