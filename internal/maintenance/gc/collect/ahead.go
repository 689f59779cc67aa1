package collect

import (
	"context"
	"iter"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// A finder judges one key after the other. So that each chain does not add its round trips, the first requests
// for many chains are made together.

const (
	chainsAtOnce = 32
	// upcomingBytesMax is the largest index that is read before it is needed.
	upcomingBytesMax = 64 << 10
)

// yieldStarted begins all listings at once, and then yields them. It reports whether the next may follow.
func yieldStarted(listings []listing, yield func(listing) bool) bool {
	var started sync.WaitGroup
	for i := range listings {
		next, stop := iter.Pull2(listings[i].keys)
		defer stop()
		started.Go(func() { listings[i].keys = afterFirst(next) })
	}
	started.Wait()
	for _, l := range listings {
		if !yield(l) {
			return false
		}
	}
	return true
}

// afterFirst waits for the first key of a listing, and returns all its keys.
func afterFirst(next func() (string, error, bool)) iter.Seq2[string, error] {
	key, err, more := next()
	return func(yield func(string, error) bool) {
		for more && yield(key, err) {
			key, err, more = next()
		}
	}
}

// readUpcoming reads the next small indexes of f.upcoming into the cache. One that cannot be read is
// reported when it is needed.
func (f *finder) readUpcoming(ctx context.Context) {
	var cuts []fragment.Cut
	for len(f.upcoming) > 0 && len(cuts) < chainsAtOnce {
		c := f.upcoming[0]
		f.upcoming = f.upcoming[1:]
		if _, cached := f.cache.needed[c.Index]; !cached && c.Compacted() && c.Index.Size <= upcomingBytesMax {
			cuts = append(cuts, c)
		}
	}
	indexes := make([]indexstore.Index, len(cuts))
	failures := make([]error, len(cuts))
	var reading sync.WaitGroup
	for i, c := range cuts {
		reading.Go(func() { indexes[i], failures[i] = indexstore.Open(ctx, f.store, c.Index) })
	}
	reading.Wait()
	for i, c := range cuts {
		_, id, err := fragment.ParsePackKey(c.Index.Key)
		if err != nil || failures[i] != nil || indexes[i].Whole == nil {
			f.upcoming = nil // the next ones would probably be read in vain too
			continue
		}
		f.noteIndex(c, id, indexes[i].Whole, nil)
		if !f.read[c.Index] { // the cache is full
			f.upcoming = nil
		}
	}
}
