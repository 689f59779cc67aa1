package blobstore

import (
	"context"
	"net/http"
)

// ForChecks returns a view of b for requests that test the store. They write one key several times in a row, which
// some stores throttle at any load. So the view has its own limits of requests in flight, which no metric shows, and
// never lowers those of b. It does not hedge, and is closed with b.
func ForChecks(b *Bucket) *Bucket {
	view := b.Through(func(raw Raw) Raw { return repeatedWrites{raw} })
	unregistered := newMetrics(nil)
	view.writes = unregistered.limiter("writes")
	view.reads = unregistered.limiter("reads")
	if !b.isBackground() { // keeps b's priority on the link, because a create may wait for a check
		view.writes.background = unregistered.limiter("background_writes")
		view.reads.background = unregistered.limiter("background_reads")
	}
	view.hedges = nil
	return view
}

// repeatedWrites attributes every 429 for a write to an earlier write of its key; see [keyWrites].
type repeatedWrites struct{ Raw }

func (r repeatedWrites) Create(ctx context.Context, key string, parts [][]byte) error {
	return markKeyBusy(r.Raw.Create(ctx, key, parts))
}

func (r repeatedWrites) Delete(ctx context.Context, key string) error {
	return markKeyBusy(r.Raw.Delete(ctx, key))
}

// markKeyBusy wraps a 429 in a [keyBusyError].
func markKeyBusy(err error) error {
	if a, _ := AnswerOf(err); a.Status == http.StatusTooManyRequests && !keyBusy(err) {
		return &keyBusyError{err}
	}
	return err
}
