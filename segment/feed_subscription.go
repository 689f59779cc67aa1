package segment

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// A chain's feed carries some slices, so that a reader at another node needs no GET for them.
//
// The following node keeps the logs that its readers wait for in a FeedInterest, and sends them to the writer. The
// writer keeps them in the FeedSubscription of that node's feed. A feed starts without any log. A slice that is not
// sent is read from the bucket.

const (
	// feedSliceBytesMax bounds the slices of one fragment in one feed. At list prices, that many bytes between two zones
	// cost as much as a GET.
	feedSliceBytesMax = 20_000
	// feedLogsMax bounds the logs of one subscription.
	feedLogsMax = 16_384
)

// FeedSubscription has the logs whose slices one feed carries. Safe for concurrent use.
type FeedSubscription struct {
	node  string
	epoch fragment.Epoch
	logs  atomic.Pointer[map[fragment.LogID]bool] // the map is never changed
}

// choose returns the positions in all of the slices to send, which have at most feedSliceBytesMax together. The smallest go
// first, so that a busy log does not crowd out a quiet one. A nil FeedSubscription chooses none.
func (s *FeedSubscription) choose(all []fragment.Slice) []int {
	if s == nil {
		return nil
	}
	logs := s.logs.Load()
	if logs == nil || len(*logs) == 0 {
		return nil
	}
	var chosen []int
	for i := range all {
		if all[i].Length <= feedSliceBytesMax && (*logs)[all[i].Log] {
			chosen = append(chosen, i)
		}
	}
	slices.SortStableFunc(chosen, func(a, b int) int { return cmp.Compare(all[a].Length, all[b].Length) })
	var bytes uint32
	for n, i := range chosen {
		bytes += all[i].Length
		if bytes > feedSliceBytesMax {
			return chosen[:n]
		}
	}
	return chosen
}

// FeedRegistry has the subscriptions of the feeds that a node sends. The zero value is empty. Safe for concurrent use.
type FeedRegistry struct {
	mu   sync.Mutex
	open map[*FeedSubscription]struct{}
}

// Open returns the subscription for a feed of a chain to a node. The caller must call done when the feed has ended.
func (r *FeedRegistry) Open(node string, epoch fragment.Epoch) (_ *FeedSubscription, done func()) {
	s := &FeedSubscription{node: node, epoch: epoch}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = make(map[*FeedSubscription]struct{})
	}
	r.open[s] = struct{}{}
	return s, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.open, s)
	}
}

// Set replaces the logs of a node's feeds of a chain. There are two such feeds while a broken one is not yet
// detected. Errors: *api.LimitError; api.ErrMoved if there is none.
func (r *FeedRegistry) Set(node string, epoch fragment.Epoch, ids []uint64) error {
	if len(ids) > feedLogsMax {
		return &api.LimitError{What: "logs of a feed's subscription", Limit: feedLogsMax, Value: uint64(len(ids))}
	}
	logs := make(map[fragment.LogID]bool, len(ids))
	for _, id := range ids {
		logs[fragment.LogID(id)] = true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	found := false
	for s := range r.open {
		if s.node == node && s.epoch == epoch {
			s.logs.Store(&logs)
			found = true
		}
	}
	if !found {
		return fmt.Errorf("%w: node %s has no feed of chain %d here", api.ErrMoved, node, uint64(epoch))
	}
	return nil
}
