package blobstore

import "github.com/wpd-io/wpd/internal/storage/blobcore"

// Bucket adds retries, limits and known outcomes to an object store; see the package comment. Its methods may be called
// concurrently.
//
// Its definition:
//
//	type Bucket struct {
//	}
//
//	// Background returns a view of the bucket for work that no client waits for. It has its own limits of requests in
//	// flight, so that a request of b never queues behind a background request. Whenever the store throttles b, those limits
//	// drop to one request. On a full link it gets a sixteenth. The view does not hedge. It shares the store and the metrics with b, and is closed with b.
//	func (b *Bucket) Background() *Bucket
//
//	// Through returns a view of the bucket that sends each attempt to wrap(b.Raw()). It shares the limits and the metrics
//	// with b, and is closed with b.
//	func (b *Bucket) Through(wrap func(Raw) Raw) *Bucket
//
//	// URL is what the bucket was opened with, without passwords and keys; empty for
//	// a bucket made by [New].
//	func (b *Bucket) URL() string
//
//	// Raw returns the underlying store, where each call is one attempt without limits or metrics. It is for tests, and for
//	// code that examines the store itself, such as package doctor. It is closed with the bucket.
//	func (b *Bucket) Raw() Raw
//
//	// Delete removes an object. It is no error if there is none. On return the deletion is durable, on file:// too.
//	// Depending on the store, other clients' reads and listings may see the object a moment longer.
//	func (b *Bucket) Delete(ctx context.Context, key string) error
//
//	// Close closes the store. Calls under way may fail. It may be called again.
//	func (b *Bucket) Close() error
//
//	// ClockOffset returns how far the store's clock is ahead of this machine's (negative: behind), judging by the responses
//	// so far. The offset lies within [least, most]. These are a second or two apart, because responses give the time in
//	// seconds. ok is false if no response had a time. Only request signatures depend on the offset: S3 refuses them at a
//	// quarter of an hour.
//	func (b *Bucket) ClockOffset() (least, most time.Duration, ok bool)
//
//	// Create stores the concatenation of parts under key, if nothing is there.
//	//
//	//   - nil: exactly these bytes are stored, and durable. An existing object with the same length and the same first and
//	//     last 64 bytes counts as this call's own, from an attempt whose response was lost. A response counts only with
//	//     the store's proof, such as an ETag; without it the object is read back.
//	//   - [ExistsError] (fs.ErrExist): a different object has the key, and nothing was stored.
//	//   - [KeyError] ([ErrKey]), [ErrTooLarge]: nothing was done.
//	//   - [UnknownError] ([ErrUnknown]): ctx ended first, or the outcome cannot be known until a restart
//	//     ([filebucket.ErrPoisoned], or a [ProbeError]). The object may exist, or may still appear.
//	//   - [ProbeError] without [ErrUnknown]: the store has become unsafe since [Bucket.Probe]. Nothing was done.
//	//   - any other error: nothing was done. It wraps the context's cause if ctx ended before the first attempt, for example
//	//     while it waited for the concurrency limit. Otherwise the store cannot create a deleted key again.
//	//
//	// Every other failure is retried with the same bytes until ctx ends. That includes denied access and a full disk,
//	// because an operator may fix them. The logger, the metric wpd_blobstore_creates_failing and
//	// [Bucket.CreateFailure] report them.
//	//
//	// parts must not change until Create returns; they are not changed by it.
//	func (b *Bucket) Create(ctx context.Context, key string, parts ...[]byte) error
//
//	// CreateLarge is [Bucket.Create] for an object of up to 128 MiB, such as an exported file. wpd's own drivers send it in
//	// one request. Another driver may take several, so do not use it to decide between two writers.
//	func (b *Bucket) CreateLarge(ctx context.Context, key string, parts ...[]byte) error
//
//	// CreateFailure returns the last error of the call of Create that has been failing for the longest time,
//	// if that is 10 s or more. Such a call does not return before its context ends. If the store has become unsafe
//	// since [Bucket.Probe], CreateFailure returns that error. Otherwise it returns nil.
//	func (b *Bucket) CreateFailure() error
//
//	// Requests returns the attempts that the bucket has made since it was opened.
//	func (b *Bucket) Requests() Requests
//
//	// Probe checks that the store keeps the promises that wpd depends on. A conditional create is honoured, also under
//	// concurrency, and leaves the first content in place. A created object can be read and listed at once, listings are
//	// sorted, and a deleted object is gone.
//	//
//	// It uses a few small objects, which it removes, and takes the time of six requests. Failed requests are retried
//	// as reads are, and objects that can't be removed are logged. It returns a [*ProbeError] that names the broken
//	// promise, or another error if the store is unusable or ctx ended.
//	//
//	// It finds stores that ignore the condition, and most that get it wrong under load; package doctor tests more
//	// thoroughly.
//	//
//	// Once a store other than a directory or mem:// has passed, the bucket keeps testing the condition: once a minute while
//	// there are creates, and before it reports the first create that the store answers with a version id. If that test
//	// fails, so does every create from then on.
//	func (b *Bucket) Probe(ctx context.Context) error
//
//	// ReadRange returns the bytes [offset, offset+length) of an object, as far as
//	// it has them, and the size of the whole object. An offset past the end gives no
//	// data and no error; a length past the end is truncated, so that math.MaxInt64 reads
//	// to the end. data belongs to the caller. Memory is taken for what the object
//	// has, not for what was asked.
//	//
//	// fs.ErrNotExist if there is no such object. Other failures are retried: see
//	// [Options.RetryFor]. A store that returns fewer bytes than the object has fails
//	// with [ErrShort].
//	func (b *Bucket) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
//
//	// Read is [Bucket.ReadRange] with options.
//	func (b *Bucket) Read(ctx context.Context, r storecall.Read) (data []byte, size int64, err error)
//
//	// List yields all keys that start with prefix and are greater than after, in byte order. It reads at most a page ahead
//	// of its consumer. A failed step is retried from the last key: see [Options.RetryFor]. The last error is
//	// yielded with an empty key, and the sequence ends. Objects that are created or deleted in the meantime may or may not
//	// appear.
//	func (b *Bucket) List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
//
//	// HashesPayloads reports whether the SDK hashed the body of the last large create to sign it. That of S3 does so without TLS,
//	// unless the bucket's URL has unsigned_payload=true and the store confirms checksums.
//	func (b *Bucket) HashesPayloads() bool
//
//	// Link returns the limits of the link to the store. They are nil for a store that is on this machine.
//	func (b *Bucket) Link() link.Link
//
//	// KeepsDeleted says in which way the store keeps the content of deleted objects, for example
//	// "versioning is enabled", or returns "" if it does not. It knows S3, GCS and Azure, and fails with
//	// errors.ErrUnsupported for others. It sees neither replicas nor the snapshots of a disk.
//	func (b *Bucket) KeepsDeleted(ctx context.Context) (how string, _ error)
type Bucket = blobcore.Bucket

// New makes a bucket over any store. The bucket owns raw from then on: Close
// closes it.
func New(raw Raw, opts Options) *Bucket { return blobcore.New(raw, opts) }

// Options configures a [Bucket]. The zero value is ready to use.
//
// Its definition:
//
//	type Options struct {
//		// RequestTimeout is how long one attempt, or one step of a listing, may make no progress. Zero means 15 s. After each
//		// timeout the next attempt gets this much more, up to four times the value, because a driver or a connection's
//		// buffers may hide the progress on a slow link. A caller's earlier deadline takes precedence.
//		RequestTimeout time.Duration
//
//		// RetryFor is how long a read, a delete or a step of a listing is retried while the store throttles, fails with a
//		// status of 500 or more, or cannot be reached. Zero means one minute. Other failures, such as denied access, end
//		// a call after four attempts. So does a store that has never answered, since its address may be wrong. Creates
//		// are tried until their context ends.
//		RetryFor time.Duration
//
//		// MaxAttempts, if not zero, replaces RetryFor with a number of attempts.
//		MaxAttempts int
//
//		// BackoffMin is the longest wait before the first retry; it doubles with
//		// each further one up to BackoffMax. The wait is drawn evenly from the
//		// upper half of that. Zero means 25 ms and 2 s. A BackoffMax below
//		// BackoffMin counts as BackoffMin.
//		BackoffMin, BackoffMax time.Duration
//
//		// HedgePercent is the percentage of creates and of reads, 1 to 100, that may be sent again because the first
//		// request is slow. Slow means slower than 95 % of the recent requests of similar size, or 99 to 96 % for the
//		// values 1 to 4. Hedging shortens the rare long waits of a store that is usually fast, and adds at most that share
//		// of requests, apart from those that replace a request that hangs. Zero means 15, and none for a directory or mem://. A negative value turns it off.
//		//
//		// The request that loses is cancelled, but a store may still carry it out. So an object that is deleted right
//		// after its creation can come back, as after any retry.
//		HedgePercent int
//
//		// ReadOnly is for callers that only read and list. [Open] then neither makes nor
//		// tests the directory of a file:// URL, so it may be write-protected.
//		ReadOnly bool
//
//		// Jitter returns numbers in [0, 1) and may be called at any time by
//		// several goroutines. Nil means math/rand/v2.
//		Jitter func() float64
//
//		// Logger gets messages about long waits for the store and probe objects that could not be removed, and those of
//		// S3's SDK. Nil means silence.
//		Logger *slog.Logger
//
//		// Registerer gets the metrics. Nil means that they are not exported. Buckets with the same Registerer share their
//		// metrics.
//		Registerer prometheus.Registerer
//	}
type Options = blobcore.Options

// Raw is a store without retries: each call is one attempt. Tests inject faults at this interface. Its methods may be
// called concurrently, and return soon after ctx has ended, except that system calls of a local file system cannot be
// interrupted. An error that wraps a [ThrottledError] makes the bucket send fewer requests at once.
//
// Its definition:
//
//	type Raw interface {
//		// Create stores the concatenation of parts under key if nothing is there,
//		// atomically and durably. fs.ErrExist means that something is there,
//		// whatever it is. [filebucket.ErrKey] means that no object can have this
//		// key. After any other error the object may be there, may not, or may
//		// still come. parts are read only until Create returns, and not changed.
//		Create(ctx context.Context, key string, parts [][]byte) error
//
//		// ReadRange returns the bytes [offset, offset+length) of an object, as
//		// far as it has them, and the size of the whole object. An offset past
//		// the end gives no data and no error. fs.ErrNotExist if there is no such
//		// object. data belongs to the caller.
//		ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
//
//		// List yields the keys that start with prefix and are greater than after, in byte order. It ends after an error,
//		// which comes with an empty key. An empty key without an error signals progress: the store has returned a page with
//		// no key greater than after, and the caller should keep waiting.
//		List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
//
//		// Delete removes an object; fs.ErrNotExist, or nil where the store cannot
//		// tell, if there is none.
//		Delete(ctx context.Context, key string) error
//
//		// Close frees what the store holds open. It may be called again.
//		Close() error
//	}
type Raw = blobcore.Raw

// Requests counts attempts at the store, by kind. A listing counts once, however many pages it has.
//
// Its definition:
//
//	type Requests struct{ Create, Read, List, Delete uint64 }
type Requests = blobcore.Requests

// ObjectBytesMax is the size of the largest object of Bucket.Create. From
// 16 MiB on S3 takes several requests, and the condition of the create guards
// only the last of them.
const ObjectBytesMax = blobcore.ObjectBytesMax
