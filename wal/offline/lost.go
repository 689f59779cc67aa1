package offline

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/visibility"
)

// LostObjects returns the keys of the missing or damaged objects whose content nothing else tells. They may have held
// the newest entries of a log, and all of a log that the metadata do not know. A chain that is gone is named by its prefix.
func (b *Bucket) LostObjects() (keys []string) {
	for _, c := range b.chains {
		keys = append(keys, c.lostAfter(0)...)
	}
	return keys
}

// LostAtEnd returns those of Bucket.LostObjects that may have held entries of the log from End on. If there are any,
// End is only a lower bound, and a read that gets there reports a loss.
func (l *Log) LostAtEnd() []string {
	if len(l.places) == 0 {
		return nil
	}
	p := l.places[len(l.places)-1]
	if !p.missing {
		return nil
	}
	return p.chain.lostAfter(p.last)
}

// lostEnd returns the loss from End on; false if the log's end is known.
func (l *Log) lostEnd() (visibility.Part, bool) {
	if len(l.places) == 0 || !l.places[len(l.places)-1].missing {
		return visibility.Part{}, false
	}
	object := l.places[len(l.places)-1].chain.lost
	return visibility.Part{From: l.End, To: l.End + visibility.LostUnknown}.AsLost(l.ID, object, errUnknownEnd), true
}

// lostAfter returns the keys of the objects after object n whose content is unknown.
func (c *chain) lostAfter(n uint64) (keys []string) {
	if c.lost != "" && len(c.losses) == 0 { // the chain is gone
		return []string{c.lost}
	}
	for _, l := range c.losses {
		end := l.n + l.count
		switch {
		case end-1 <= n:
		case l.key != fragment.ChainKey(c.epoch, l.n): // the index of a compacted cut
			keys = append(keys, l.key)
		default:
			for i := max(l.n, n+1); i < end; i++ {
				keys = append(keys, fragment.ChainKey(c.epoch, i))
			}
		}
	}
	return keys
}
