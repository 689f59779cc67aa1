package blobstore

import (
	"net/http"
	"sync"
	"time"
)

// ClockOffset returns how far the store's clock is ahead of this machine's (negative: behind), judging by the responses
// so far. The offset lies within [least, most]. These are a second or two apart, because responses give the time in
// seconds. ok is false if no response had a time. Only request signatures depend on the offset: S3 refuses them at a
// quarter of an hour.
func (b *Bucket) ClockOffset() (least, most time.Duration, ok bool) {
	raw := b.raw
	if p, is := raw.(prefixed); is {
		raw = p.Raw
	}
	c, ok := raw.(interface{ StoreClock() *StoreClock })
	if !ok {
		return 0, 0, false
	}
	return c.StoreClock().offset()
}

// StoreClock estimates the store's clock from the Date headers of responses.
type StoreClock struct {
	mu          sync.Mutex
	known       bool
	least, most time.Duration
}

// dateSlack is how far a response's date may lag. It is truncated to a second, and some servers update it only once a
// second.
const dateSlack = 2 * time.Second

// Saw records the Date header of a response to a request that was sent and answered at these times.
func (c *StoreClock) Saw(h http.Header, sent, answered time.Time) {
	date, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		return
	}
	least, most := date.Sub(answered), date.Add(dateSlack).Sub(sent)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known && least <= c.most && most >= c.least {
		least, most = max(least, c.least), min(most, c.most)
	} // else one of the clocks was set: begin again
	c.known, c.least, c.most = true, least, most
}

func (c *StoreClock) offset() (least, most time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.least, c.most, c.known
}
