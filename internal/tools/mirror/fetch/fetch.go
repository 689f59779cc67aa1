// Package fetch reads many partitions of a Kafka cluster with read_committed, and converts their batches for importing logs.
//
// Each broker has one request in flight, while the answer to the one before is handled. So the memory does not depend on
// the number of partitions. The package does not find leaders, and repeats nothing: after any error its caller must check
// that the partition still has the same history.
//
// A [Converter] appends the batches to a log. A record's LSN is its offset + 1.
package fetch

import (
	"context"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Never is the end of a Request that goes on for ever.
const Never = math.MaxInt64

// handlersMax bounds the answers that are handled at a time. Each may decompress into 8 MiB.
const handlersMax = 8

// Request names the offsets [From, Until) of a partition.
type Request struct {
	Topic         string
	TopicID       [16]byte
	Partition     int32
	Leader, Epoch int32
	From, Until   int64
}

// Answer is what a broker has said of a partition. The batches are valid until the handler returns.
type Answer struct {
	Batches    []Batch
	Start, End int64     // the first offset, and the high watermark
	Asked      time.Time // the partition had no more than End then, as far as that broker knew
}

// Error is a failure of the source or of the way there.
type Error struct{ Err error }

func (e *Error) Error() string { return "fetch from the source: " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Fetcher shares requests among partitions. Safe for concurrent use.
type Fetcher struct {
	client   *kgo.Client
	rack     string
	handlers chan struct{}
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu            sync.Mutex
	brokers       map[int32]*broker   // those that have subscriptions
	replicaFailed map[int32]time.Time // by leader
}

// New returns a Fetcher, which the caller must close after all calls of Consume have returned.
func New(client *kgo.Client) *Fetcher {
	ctx, cancel := context.WithCancel(context.Background())
	handlers := make(chan struct{}, min(runtime.GOMAXPROCS(0), handlersMax))
	return &Fetcher{
		client: client, rack: client.OptValue(kgo.Rack).(string), handlers: handlers, ctx: ctx, cancel: cancel,
		brokers: make(map[int32]*broker), replicaFailed: make(map[int32]time.Time),
	}
}

// Close ends the requests in flight.
func (f *Fetcher) Close() {
	f.cancel()
	f.running.Wait()
}

// Consume calls handle with the answers for a partition in order, also with those that have no batches. For those it
// must not block. Consume returns nil once the batches before Until are handled, and otherwise the handler's error or
// an *Error. After that, handle is not running.
func (f *Fetcher) Consume(ctx context.Context, r Request, handle func(Answer) error) error {
	if r.From >= r.Until {
		return nil
	}
	s := &subscription{Request: r, handle: handle, offset: r.From, turn: make(chan struct{}, 1), done: make(chan struct{})}
	f.subscribe(s, r.Leader)
	select {
	case <-s.done:
	case <-ctx.Done():
		s.end(context.Cause(ctx))
	}
	return s.err
}

func (f *Fetcher) subscribe(s *subscription, id int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.brokers[id]
	if b == nil {
		b = &broker{fetcher: f, id: id}
		f.brokers[id] = b
		f.running.Go(b.run)
	}
	b.joining = append(b.joining, s)
}

// subscription is one call of Consume.
type subscription struct {
	Request
	handle func(Answer) error

	// Only the goroutine of the broker that has the subscription uses these.
	offset     int64 // of the next request
	redirected time.Time

	turn chan struct{} // held to call handle or to end
	done chan struct{}
	err  error
}

func (s *subscription) ended() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

func (s *subscription) end(err error) {
	s.step(func() (bool, error) { return true, err })
}

// step runs f unless the subscription has ended, and ends it if f says so or fails.
func (s *subscription) step(f func() (last bool, _ error)) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if s.ended() {
		return
	}
	if last, err := f(); last || err != nil {
		s.err = err
		close(s.done)
	}
}
