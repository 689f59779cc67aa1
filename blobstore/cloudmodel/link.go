package cloudmodel

import (
	"context"
	"iter"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// headerBytes is what a request and its response take on a link beside their bodies.
const headerBytes = 600

// LinkShape describes the way between one node and the store. With the zero value everything passes at once.
type LinkShape struct {
	// Up and Down are the bytes a second that all requests share; 0: no limit.
	Up, Down int64
	// Queue is how long the link needs to send all that it can hold. Like TCP, transfers fill the queue, and a small
	// request waits behind what is in it. What does not fit waits at its sender, and the senders take turns.
	Queue time.Duration
	// UploadBytesMax, if not 0, makes larger uploads hang, as a wrong MTU does.
	UploadBytesMax int64
	// Hung is the share of requests that hang.
	Hung float64
}

// LinkCounts says what a [Link] has done, so that a test can prove that its shape took effect.
type LinkCounts struct {
	Up, Down  int64         // bytes that were sent, also those of requests that were given up
	Hung      int           // requests that hung, for their size or by chance
	Forgotten int           // requests that took a forgotten connection
	Queued    time.Duration // the longest time that bytes have spent in a queue
}

// Link is one node's way to a store. A request that hangs does not reach the store, and ends only with its context.
// It is safe for concurrent use, and works on fake time.
type Link struct {
	raw      blobstore.Raw
	up, down wire

	mu        sync.Mutex
	shape     LinkShape
	rnd       *rand.Rand
	counts    LinkCounts
	idle      int // connections that work
	forgotten int // idle connections that swallow their next request
}

// NewLink puts a link in front of raw, which is usually a [Store].
func NewLink(raw blobstore.Raw, shape LinkShape, seed uint64) *Link {
	l := &Link{raw: raw, rnd: rand.New(rand.NewPCG(seed, 1))}
	l.SetShape(shape)
	return l
}

// SetShape changes the link. Bytes that are in a queue keep their time, and requests that hang go on hanging.
func (l *Link) SetShape(shape LinkShape) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shape = shape
	l.up.set(shape.Up, shape.Queue)
	l.down.set(shape.Down, shape.Queue)
}

// ForgetConnections replaces the idle connections with so many that a gateway has forgotten.
func (l *Link) ForgetConnections(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idle = 0
	l.forgotten = n
}

// Counts returns what the link has done so far.
func (l *Link) Counts() LinkCounts {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counts
	var up, down time.Duration
	c.Up, up = l.up.counts()
	c.Down, down = l.down.counts()
	c.Queued = max(up, down)
	return c
}

// Create implements [blobstore.Raw].
func (l *Link) Create(ctx context.Context, key string, parts [][]byte) error {
	return l.exchange(ctx, blobstore.Size(parts), func(ctx context.Context) (int64, error) {
		return 0, l.raw.Create(ctx, key, parts)
	})
}

// ReadRange implements [blobstore.Raw].
func (l *Link) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	err = l.exchange(ctx, 0, func(ctx context.Context) (_ int64, err error) {
		data, size, err = l.raw.ReadRange(ctx, key, offset, length)
		return int64(len(data)), err
	})
	if err != nil {
		return nil, 0, err
	}
	return data, size, nil
}

// List implements [blobstore.Raw]. Only its first request crosses the link.
func (l *Link) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := l.exchange(ctx, 0, func(context.Context) (int64, error) { return 0, nil }); err != nil {
			yield("", err)
			return
		}
		l.raw.List(ctx, prefix, after)(yield)
	}
}

// Delete implements [blobstore.Raw].
func (l *Link) Delete(ctx context.Context, key string) error {
	return l.exchange(ctx, 0, func(ctx context.Context) (int64, error) { return 0, l.raw.Delete(ctx, key) })
}

// Close closes the store.
func (l *Link) Close() error { return l.raw.Close() }

// exchange sends a request with a body of so many bytes, lets the store serve it, and receives the response's body.
func (l *Link) exchange(ctx context.Context, upload int64, serve func(context.Context) (download int64, err error)) error {
	if !l.connect(ctx, upload) {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	moved := storecall.ProgressOf(ctx).Moved
	p := &passage{began: time.Now()}
	if err := l.up.carry(ctx, upload, moved, nil); err != nil {
		return err
	}
	download, result := serve(context.WithValue(ctx, passageKey{}, p))
	if result != nil && ctx.Err() != nil {
		return result
	}
	if err := l.down.carry(ctx, download, nil, moved); err != nil {
		return err
	}
	if err := sleepUntil(ctx, p.earliestEnd); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idle++
	return result
}

// connect takes a connection as net/http does, the last used one first. It reports whether the request will arrive.
func (l *Link) connect(ctx context.Context, upload int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case storecall.ProgressOf(ctx).NewConnection:
		l.idle = 0
		l.forgotten = 0
	case l.idle > 0:
		l.idle--
	case l.forgotten > 0:
		l.forgotten--
		l.counts.Forgotten++
		return false
	}
	tooLarge := l.shape.UploadBytesMax > 0 && upload > l.shape.UploadBytesMax
	if tooLarge || l.rnd.Float64() < l.shape.Hung {
		l.counts.Hung++
		return false
	}
	return true
}

// passage lets a [Store] behind a link overlap the time of its own transfer with the link's, as a stream of bytes does.
type passage struct {
	began       time.Time // of the upload
	earliestEnd time.Time // of the download; set by the store
}

type passageKey struct{}

// receive waits until the store has received so many bytes.
func (s *Store) receive(ctx context.Context, size int) error {
	began := time.Now()
	if p, ok := ctx.Value(passageKey{}).(*passage); ok {
		began = p.began
	}
	return sleepUntil(ctx, began.Add(s.transferTime(size)))
}

// send waits until the store has sent so many bytes, or leaves that wait to the link.
func (s *Store) send(ctx context.Context, size int) error {
	end := time.Now().Add(s.transferTime(size))
	if p, ok := ctx.Value(passageKey{}).(*passage); ok {
		p.earliestEnd = end
		return nil
	}
	return sleepUntil(ctx, end)
}
