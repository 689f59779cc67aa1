package blobstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore/storecall"
)

const (
	// waitQuiet is how long a call is retried before the log says so. Shorter waits are normal for a busy store.
	waitQuiet = 3 * time.Second
	// waitReportEvery is the least time between two such messages of one bucket.
	waitReportEvery = 10 * time.Second
)

// contact is what a bucket and all its views know of the store's state.
type contact struct {
	answered      atomic.Bool // the store has answered at least once
	deleteMarkers atomic.Bool // Probe has seen that deletions leave delete markers
	timedOut      atomic.Bool // a request has timed out, and the idle connections have not been closed since

	mu         sync.Mutex
	reportedAt time.Time
}

// saw records the result of a request.
func (c *contact) saw(err error) {
	if _, late := errors.AsType[*timeoutError](err); late {
		c.timedOut.Store(true)
	}
	if c.answered.Load() {
		return
	}
	_, hasAnswer := AnswerOf(err)
	if err == nil || hasAnswer || final(err) || throttled(err) {
		c.answered.Store(true)
	}
}

// connection returns the context for the next request. After a timeout it takes a new connection.
func (c *contact) connection(ctx context.Context) context.Context {
	if c.timedOut.Load() && c.timedOut.Swap(false) {
		return storecall.WithNewConnection(ctx)
	}
	return ctx
}

// mayReport reports whether a long wait may be logged now.
func (c *contact) mayReport() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.reportedAt) < waitReportEvery {
		return false
	}
	c.reportedAt = time.Now()
	return true
}

// reportWait logs the cause of a long wait.
func (a *attempts) reportWait(ctx context.Context, key string, err error) {
	waited := time.Since(a.began)
	if waited < waitQuiet || !a.b.contact.mayReport() {
		return
	}
	a.b.opts.Logger.WarnContext(ctx, "waiting for the store", "op", string(a.op), "key", key,
		"waited", waited.Round(time.Second), "attempts", a.made, "err", err)
}
