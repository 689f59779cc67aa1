package blobstore

import (
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Options configures a [Bucket]. The zero value is ready to use.
type Options struct {
	// RequestTimeout is how long one attempt, or one step of a listing, may make no progress. Zero means 15 s. After each
	// timeout the next attempt gets this much more, up to four times the value, because a driver or a connection's
	// buffers may hide the progress on a slow link. A caller's earlier deadline takes precedence.
	RequestTimeout time.Duration

	// RetryFor is how long a read, a delete or a step of a listing is retried while the store throttles, fails with a
	// status of 500 or more, or cannot be reached. Zero means one minute. Other failures, such as denied access, end
	// a call after four attempts. So does a store that has never answered, since its address may be wrong. Creates
	// are tried until their context ends.
	RetryFor time.Duration

	// MaxAttempts, if not zero, replaces RetryFor with a number of attempts.
	MaxAttempts int

	// BackoffMin is the longest wait before the first retry; it doubles with
	// each further one up to BackoffMax. The wait is drawn evenly from the
	// upper half of that. Zero means 25 ms and 2 s. A BackoffMax below
	// BackoffMin counts as BackoffMin.
	BackoffMin, BackoffMax time.Duration

	// HedgePercent is the percentage of creates and of reads, 1 to 100, that may be sent again because the first
	// request is slow. Slow means slower than 95 % of the recent requests of similar size, or 99 to 96 % for the
	// values 1 to 4. Hedging shortens the rare long waits of a store that is usually fast, and adds at most that share
	// of requests, apart from those that replace a request that hangs. Zero means 15, and none for a directory or mem://. A negative value turns it off.
	//
	// The request that loses is cancelled, but a store may still carry it out. So an object that is deleted right
	// after its creation can come back, as after any retry.
	HedgePercent int

	// ReadOnly is for callers that only read and list. drivers.Open then neither makes nor
	// tests the directory of a file:// URL, so it may be write-protected.
	ReadOnly bool

	// Jitter returns numbers in [0, 1) and may be called at any time by
	// several goroutines. Nil means math/rand/v2.
	Jitter func() float64

	// Logger gets messages about long waits for the store and probe objects that could not be removed, and those of
	// S3's SDK. Nil means silence.
	Logger *slog.Logger

	// Registerer gets the metrics. Nil means that they are not exported. Buckets with the same Registerer share their
	// metrics.
	Registerer prometheus.Registerer

	local bool // the store is a directory or memory
}

// withDefaults fills what is zero.
func (o Options) withDefaults() Options {
	if o.RequestTimeout <= 0 {
		o.RequestTimeout = 15 * time.Second
	}
	if o.RetryFor <= 0 {
		o.RetryFor = time.Minute
	}
	if o.BackoffMin <= 0 {
		o.BackoffMin = 25 * time.Millisecond
	}
	if o.BackoffMax <= 0 {
		o.BackoffMax = 2 * time.Second
	}
	o.BackoffMax = max(o.BackoffMax, o.BackoffMin)
	if o.Jitter == nil {
		o.Jitter = rand.Float64
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// forLocalStore changes the defaults for a directory or memory. A second request would only compete with the first.
func (o Options) forLocalStore() Options {
	o.local = true
	if o.HedgePercent == 0 {
		o.HedgePercent = -1
	}
	return o
}
