package bench

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/telemetry"
)

// rawLimit is the object store without wpd: the same driver, new objects.
type rawLimit struct {
	limit *doctor.RawLimit
	small int // bytes of a small object

	prefix string // of all its objects

	bucket      *blobstore.Bucket
	stock       *doctor.RawLimit // large objects, to be read
	stockPrefix string
	stocked     bool
}

const (
	// smallBytes is a fragment that holds one entry of 1 KiB, as
	// docs/internals/format.md lays it out.
	smallBytes = 1344
	// Small creates are measured for at most this long a round, if they are
	// not what counts, and for so many.
	smallTime = 300 * time.Millisecond
	smallMin  = 20
	smallMax  = 2000

	// A store profile's latency does not depend on the requests in flight, so its small creates are made
	// sampleAtOnce at a time, which stays below its rate limit. A round has at most sampleMax.
	sampleAtOnce = 32
	sampleMax    = 20_000
	// p999Min is the fewest creates that have a 99.9th percentile.
	p999Min = 1000
)

// rawPart is what was measured of the store in one round.
type rawPart struct {
	bytes int64
	took  time.Duration
	cpu   time.Duration
	small *hdrhistogram.Histogram // ns of one small create

	missing string // why bytes and took, or all, are 0; "": they are not
	removed int64  // bytes of earlier rounds that a server removed before
}

func newRawLimit(bucket *blobstore.Bucket, prefix string, small int, seed uint64) *rawLimit {
	stock := prefix + "read-"
	return &rawLimit{limit: doctor.NewRawLimit(bucket, prefix, seed), small: small, prefix: prefix, bucket: bucket, stock: doctor.NewRawLimit(bucket, stock, seed), stockPrefix: stock}
}

// measure creates large objects of about so many bytes, window at once, then small
// ones for a while.
func (r *rawLimit) measure(ctx context.Context, window int, bytes int64, smallFor time.Duration) (*rawPart, error) {
	p, err := r.measureLarge(ctx, window, bytes)
	if err != nil {
		return nil, err
	}
	p.small, err = r.measureSmall(ctx, smallFor)
	return p, err
}

// measureLike is measure on a store profile, with about as many small objects as a round had entries.
func (r *rawLimit) measureLike(ctx context.Context, window int, round *part) (*rawPart, error) {
	p, err := r.measureLarge(ctx, window, round.bytes)
	if err != nil {
		return nil, err
	}
	p.small, err = r.sampleSmall(ctx, round.entries)
	return p, err
}

func (r *rawLimit) measureLarge(ctx context.Context, window int, bytes int64) (*rawPart, error) {
	cpu := telemetry.ProcessCPU()
	large, err := r.limit.Run(ctx, largeRun(window, 2*window, bytes))
	if err != nil {
		return nil, err
	}
	return &rawPart{bytes: large.Bytes, took: large.Took, cpu: telemetry.ProcessCPU() - cpu}, nil
}

// measureReads reads large objects, atOnce at a time, then creates small ones for a while.
// The first call makes the large ones, of about so many bytes in all.
func (r *rawLimit) measureReads(ctx context.Context, atOnce int, bytes int64, smallFor time.Duration) (*rawPart, error) {
	if !r.stocked {
		if _, err := r.stock.Run(ctx, largeRun(readAhead, 1, bytes)); err != nil {
			return nil, err
		}
		r.stocked = true
	}
	cpu := telemetry.ProcessCPU()
	large, err := r.stock.Read(ctx, atOnce)
	if err != nil {
		return nil, err
	}
	p := &rawPart{bytes: large.Bytes, took: large.Took, cpu: telemetry.ProcessCPU() - cpu}
	p.small, err = r.measureSmall(ctx, smallFor)
	return p, err
}

// largeRun creates objects as large as a full fragment: about so many bytes, and
// at least so many objects.
func largeRun(atOnce, least int, bytes int64) doctor.RawRun {
	const size = doctor.RawObjectBytesMax
	return doctor.RawRun{ObjectBytes: size, Concurrency: atOnce, Objects: max(least, int((bytes+size-1)/size))}
}

// measureSmall creates small objects one at a time for a while.
func (r *rawLimit) measureSmall(ctx context.Context, d time.Duration) (*hdrhistogram.Histogram, error) {
	return r.latencies(ctx, doctor.RawRun{ObjectBytes: r.small, Concurrency: 1, Objects: smallMax, ObjectsMin: smallMin, For: max(d, 1)})
}

// sampleSmall creates about n small objects on a store profile.
func (r *rawLimit) sampleSmall(ctx context.Context, n int64) (*hdrhistogram.Histogram, error) {
	return r.latencies(ctx, doctor.RawRun{ObjectBytes: r.small, Concurrency: sampleAtOnce, Objects: int(min(max(n, smallMin), sampleMax))})
}

// latencies returns the times of a run's creates.
func (r *rawLimit) latencies(ctx context.Context, run doctor.RawRun) (*hdrhistogram.Histogram, error) {
	small, err := r.limit.Run(ctx, run)
	if err != nil {
		return nil, err
	}
	h := NewLatencies()
	for _, took := range small.Creates {
		Record(h, int64(took))
	}
	return h, nil
}

// remove removes all objects made.
func (r *rawLimit) remove(ctx context.Context) error {
	return errors.Join(r.limit.Remove(ctx, 8), r.stock.Remove(ctx, 8))
}

// slowStore is a store that answers late.
type slowStore struct {
	*blobstore.Bucket
	late lateness
}

// lateness is how late a store answers. Creates are later or earlier by up to
// jitter, drawn evenly.
type lateness struct{ creates, others, jitter time.Duration }

// create draws how late a create is.
func (l lateness) create() time.Duration {
	return max(0, l.creates+time.Duration((2*rand.Float64()-1)*float64(l.jitter)))
}

// newSlowStore makes a bucket out of another that answers later; it owns it.
func newSlowStore(b *blobstore.Bucket, late lateness) *blobstore.Bucket {
	return blobstore.New(slowStore{b, late}, blobstore.Options{})
}

// Create implements blobstore.Raw.
func (s slowStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := retry.Sleep(ctx, s.late.create()); err != nil {
		return err
	}
	err := s.Bucket.Create(ctx, key, parts...)
	if errors.Is(err, fs.ErrExist) {
		return fs.ErrExist
	}
	return err
}

// ReadRange implements blobstore.Raw.
func (s slowStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if err := retry.Sleep(ctx, s.late.others); err != nil {
		return nil, 0, err
	}
	return s.Bucket.ReadRange(ctx, key, offset, length)
}

// List implements blobstore.Raw.
func (s slowStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if err := retry.Sleep(ctx, s.late.others); err != nil {
			yield("", err)
			return
		}
		s.Bucket.List(ctx, prefix, after)(yield)
	}
}

// Delete implements blobstore.Raw.
func (s slowStore) Delete(ctx context.Context, key string) error {
	if err := retry.Sleep(ctx, s.late.others); err != nil {
		return err
	}
	return s.Bucket.Delete(ctx, key)
}
