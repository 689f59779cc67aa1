package reserve

import (
	"maps"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// backlogAge is how long a chain without creates is remembered. It is far more than the pause between two attempts.
const backlogAge = time.Minute

// backlog knows which fragments are not stored yet, so that a later fragment does not take their space. It
// could be neither acknowledged nor collected without them. The zero value is ready. Safe for concurrent use.
type backlog struct {
	mu     sync.Mutex
	chains map[fragment.Epoch]*chainBacklog
}

type chainBacklog struct {
	durable uint64           // all fragments up to this one are stored
	needs   map[uint64]int64 // the size of each later one that was tried; 0 once it is stored
	used    time.Time
}

// add notes an attempt to create a fragment, and returns the bytes that earlier ones of its chain still need.
func (b *backlog) add(h fragment.Head, size int64) (earlier int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.chainLocked(h)
	c.needs[h.N] = size
	for n := c.durable + 1; n < h.N; n++ {
		bytes, tried := c.needs[n]
		if !tried { // this one has overtaken it
			bytes = fragment.FragmentBytes
		}
		earlier += bytes
	}
	return earlier
}

// stored notes that a fragment needs no more space.
func (b *backlog) stored(h fragment.Head) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.chainLocked(h).needs[h.N] = 0
}

func (b *backlog) chainLocked(h fragment.Head) *chainBacklog {
	c := b.chains[h.Epoch]
	if c == nil {
		if b.chains == nil {
			b.chains = make(map[fragment.Epoch]*chainBacklog)
		}
		maps.DeleteFunc(b.chains, func(_ fragment.Epoch, c *chainBacklog) bool { return time.Since(c.used) > backlogAge })
		c = &chainBacklog{needs: make(map[uint64]int64)}
		b.chains[h.Epoch] = c
	}
	c.used = time.Now()
	c.durable = max(c.durable, h.Durable)
	maps.DeleteFunc(c.needs, func(n uint64, _ int64) bool { return n <= c.durable })
	return c
}
