package doctor

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
)

// ScratchPrefix is the prefix of the objects that a server creates for its clients' measurements. No regular object of
// wpd has such a key, and anything that a crashed server left there may be deleted.
const ScratchPrefix = "scratch/"

// RawObjectBytesMax is the size of the largest object that is made: that of a
// full fragment.
const RawObjectBytesMax = 8 << 20

// rawHeadBytes is the size of the head that makes each object unique. A store, or a layer in front of it, may compare
// objects.
const rawHeadBytes = 64

// RawLimit measures what an object store can do by itself, through the driver that wpd uses: creating new objects, and
// reading them whole. Benchmarks compare wpd's speed with it, in their own process or through a server. It creates its
// objects under a prefix, no key twice, and removes them on request. Safe for concurrent use.
type RawLimit struct {
	bucket *blobstore.Bucket
	prefix string
	body   []byte       // random bytes that follow the head of every object
	made   atomic.Int64 // objects, numbered from 1; some may be missing
	gone   atomic.Int64 // objects 1..gone were removed; <= made
}

// NewRawLimit prepares to create objects under prefix, which nothing else may use. seed determines their bytes.
func NewRawLimit(bucket *blobstore.Bucket, prefix string, seed uint64) *RawLimit {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	l := &RawLimit{bucket: bucket, prefix: prefix, body: make([]byte, RawObjectBytesMax)}
	_, _ = rand.NewChaCha8(key).Read(l.body) // never fails
	return l
}

// RawRun describes a measurement. It ends once Objects are created, or once For has passed and at least ObjectsMin are.
type RawRun struct {
	ObjectBytes int // of each, 1 to RawObjectBytesMax
	Concurrency int // creates at once, at least 1
	Objects     int
	ObjectsMin  int
	For         time.Duration // 0: no bound
}

// RawResult is what was measured.
type RawResult struct {
	Took    time.Duration
	Bytes   int64
	Creates []time.Duration // of single creates, in any order
}

// Run creates objects and measures that. Errors are those of Bucket.Create. The objects stay until Remove, even after
// an error.
func (l *RawLimit) Run(ctx context.Context, r RawRun) (RawResult, error) {
	g, ctx := errgroup.WithContext(ctx)
	var begun atomic.Int64
	var mu sync.Mutex
	result := RawResult{Creates: make([]time.Duration, 0, min(r.Objects, 4096))}
	start := time.Now()
	for range min(r.Concurrency, r.Objects) {
		g.Go(func() error {
			for {
				n := begun.Add(1)
				if n > int64(r.Objects) || r.For > 0 && n > int64(r.ObjectsMin) && time.Since(start) >= r.For {
					return nil
				}
				at := time.Now()
				if err := l.create(ctx, r.ObjectBytes); err != nil {
					return err
				}
				took := time.Since(at)
				mu.Lock()
				result.Creates = append(result.Creates, took)
				mu.Unlock()
			}
		})
	}
	err := g.Wait()
	result.Took = time.Since(start)
	result.Bytes = int64(len(result.Creates)) * int64(r.ObjectBytes)
	return result, err
}

func (l *RawLimit) create(ctx context.Context, bytes int) error {
	n := l.made.Add(1)
	head := make([]byte, rawHeadBytes)
	binary.LittleEndian.PutUint64(head, uint64(n))
	copy(head[8:], l.prefix)
	head = head[:min(rawHeadBytes, bytes)]
	if err := l.bucket.Create(ctx, l.key(n), head, l.body[:bytes-len(head)]); err != nil {
		return fmt.Errorf("raw limit: %w", err)
	}
	return nil
}

// Read reads all objects that were made and not removed, each whole, concurrency at
// once, and drops their bytes. It must not run while Run does. Errors are those of
// Bucket.ReadRange.
func (l *RawLimit) Read(ctx context.Context, concurrency int) (RawResult, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	var bytes atomic.Int64
	start := time.Now()
	for n := l.gone.Load() + 1; n <= l.made.Load(); n++ {
		g.Go(func() error {
			data, _, err := l.bucket.ReadRange(ctx, l.key(n), 0, RawObjectBytesMax)
			bytes.Add(int64(len(data)))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return RawResult{}, fmt.Errorf("raw limit: %w", err)
	}
	return RawResult{Took: time.Since(start), Bytes: bytes.Load()}, nil
}

func (l *RawLimit) key(n int64) string { return fmt.Sprintf("%s%08d", l.prefix, n) }

// Remove removes all objects made, concurrency at once. It must not run while Run
// does.
func (l *RawLimit) Remove(ctx context.Context, concurrency int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	made := l.made.Load()
	for n := l.gone.Load() + 1; n <= made; n++ {
		g.Go(func() error { return l.bucket.Delete(ctx, l.key(n)) })
	}
	err := g.Wait()
	if err == nil {
		l.gone.Store(made)
	}
	return err
}

// SweepScratch removes all objects whose keys start with prefix, concurrency at once,
// and says how many there were.
func SweepScratch(ctx context.Context, bucket *blobstore.Bucket, prefix string, concurrency int) (int, error) {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	n := 0
	var failed error
	for key, err := range bucket.List(gctx, prefix, "") {
		if failed = err; err != nil {
			break
		}
		n++
		g.Go(func() error { return bucket.Delete(gctx, key) })
	}
	if err := g.Wait(); err != nil {
		return n, err
	}
	return n, failed
}
