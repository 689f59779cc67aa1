package doctorcmd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// Nodes seldom create a key that exists, and seldom list. So the run does both all the time, to catch a store that
// is wrong only now and then. The ledger judges the answers.

const (
	canaryPrefix = "canary/"
	canaryEvery  = 250 * time.Millisecond
	// requestWait bounds the requests that bypass a bucket's retries, and so its timeouts.
	requestWait = 15 * time.Second
)

// startCanary begins the rounds. stop waits for their end, and may be called again.
func (r *run) startCanary(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var rounds sync.WaitGroup
	rounds.Go(func() {
		for n := 1; retry.Sleep(ctx, canaryEvery) == nil; n++ {
			r.canaryRound(ctx, n)
		}
	})
	return func() {
		cancel()
		rounds.Wait()
	}
}

func canaryKey(n int) string { return fmt.Sprintf("%s%08d", canaryPrefix, n) }

// canaryRound races for a new key, creates it once more, reads it and lists it. It ignores errors, which the ledger
// has counted.
func (r *run) canaryRound(ctx context.Context, n int) {
	ctx, cancel := context.WithTimeout(ctx, requestWait)
	defer cancel()
	store := r.bucket.Raw()
	create := func(text string) { _ = store.Create(ctx, canaryKey(n), [][]byte{[]byte(text)}) }
	var race sync.WaitGroup
	race.Go(func() { create("one") })
	race.Go(func() { create("other") })
	race.Wait()
	create("too late")
	_, _, _ = store.ReadRange(ctx, canaryKey(n), 0, blobstore.ObjectBytesMax)
	for range store.List(ctx, canaryPrefix, canaryKey(n-1)) { //nolint:errcheck // the ledger has counted it
	}
}
