package scrub

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment"
)

const (
	// requestBytesMin is the minimum that a request counts for. Each costs time and money, however little it returns.
	requestBytesMin = 256 << 10
	// pageKeys is how many keys of a listing count as one request. It is the page size of the large clouds.
	pageKeys = 1000
)

// pacedStore limits the rate at which a store is read. Each request waits for the cost of the previous one, so sizes
// need not be known in advance.
type pacedStore struct {
	segment.Store
	perSec int64
	read   func(bytes int) // called after each request

	mu   sync.Mutex
	next time.Time // when the next request may begin
}

// ReadRange implements segment.Store.
func (p *pacedStore) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	if err := p.wait(ctx); err != nil {
		return nil, 0, err
	}
	data, size, err = p.Store.ReadRange(ctx, key, offset, length)
	p.spent(len(data))
	return data, size, err
}

// List implements segment.Store.
func (p *pacedStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := p.wait(ctx); err != nil {
			yield("", err)
			return
		}
		p.spent(0)
		n := 0
		for key, err := range p.Store.List(ctx, prefix, after) {
			if n++; n%pageKeys == 0 {
				p.spent(0)
			}
			if !yield(key, err) {
				return
			}
		}
	}
}

// wait waits until a request may begin.
func (p *pacedStore) wait(ctx context.Context) error {
	p.mu.Lock()
	d := time.Until(p.next)
	p.mu.Unlock()
	return retry.Sleep(ctx, d)
}

// spent charges for a request.
func (p *pacedStore) spent(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); p.next.Before(now) {
		p.next = now
	}
	cost := max(bytes, requestBytesMin)
	p.next = p.next.Add(time.Duration(float64(cost) / float64(p.perSec) * float64(time.Second)))
	p.read(bytes)
}
