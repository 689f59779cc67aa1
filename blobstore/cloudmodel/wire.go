package cloudmodel

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// A wire sends pieces that take pieceTime, and have at least pieceBytesMin. Smaller ones would only cost more timers.
	pieceTime     = 4 * time.Millisecond
	pieceBytesMin = 4 << 10
)

// wire is one direction of a link: a first-in, first-out queue that is emptied at a fixed rate.
type wire struct {
	mu     sync.Mutex
	rate   int64 // bytes a second; 0: no limit
	queue  time.Duration
	freeAt time.Time // when the last piece will have arrived
	sent   int64
	queued time.Duration
}

// piece is a part of a transfer that has its place on the wire.
type piece struct {
	bytes   int64
	enters  time.Time // when the queue has room for it
	arrives time.Time
}

func (w *wire) set(rate int64, queue time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rate = rate
	w.queue = queue
}

func (w *wire) counts() (sent int64, queued time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sent, w.queued
}

// reserve takes the next place on the wire for at most so many bytes.
func (w *wire) reserve(bytes int64) piece {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.rate == 0 {
		w.sent += bytes
		return piece{bytes: bytes, enters: now, arrives: now}
	}
	bytes = min(bytes, max(int64(float64(w.rate)*pieceTime.Seconds()), pieceBytesMin))
	wait := max(w.freeAt.Sub(now), 0)
	queued := min(wait, w.queue)
	w.freeAt = now.Add(wait + time.Duration(float64(bytes)/float64(w.rate)*float64(time.Second)))
	w.sent += bytes
	w.queued = max(w.queued, queued)
	return piece{bytes: bytes, enters: now.Add(wait - queued), arrives: w.freeAt}
}

// carry moves a header and a body, and returns when the last byte has arrived. It calls entered for the body's bytes
// that the queue has taken, and arrived for those that have left it. Either may be nil.
func (w *wire) carry(ctx context.Context, body int64, entered, arrived func(bytes int)) error {
	if body == 0 {
		entered, arrived = nil, nil
	}
	var onTheWay []piece
	awaitArrivals := func(until time.Time) error {
		for arrived != nil && len(onTheWay) > 0 && !onTheWay[0].arrives.After(until) {
			if err := sleepUntil(ctx, onTheWay[0].arrives); err != nil {
				return err
			}
			arrived(int(onTheWay[0].bytes))
			onTheWay = onTheWay[1:]
		}
		return sleepUntil(ctx, until)
	}
	var last piece
	for left := body + headerBytes; left > 0; left -= last.bytes {
		last = w.reserve(left)
		if arrived != nil {
			onTheWay = append(onTheWay, last)
		}
		if err := awaitArrivals(last.enters); err != nil {
			return err
		}
		if entered != nil {
			entered(int(last.bytes))
		}
	}
	return awaitArrivals(last.arrives)
}

func sleepUntil(ctx context.Context, t time.Time) error { return retry.Sleep(ctx, time.Until(t)) }
