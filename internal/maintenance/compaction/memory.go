package compaction

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// A pass over a small chain is little more than its round trips, so many passes run side by side. They share the memory
// and the requests of one job, and those that need large indexes take turns.

const (
	chainsAtOnce = 32
	// smallIndexBytes is how large the indexes of a chain may be together, as stored, for a pass without the turn.
	smallIndexBytes = 128 << 10
)

// sharedMemory bounds what all passes hold. A pass acquires these in their order.
type sharedMemory struct {
	turn   *semaphore.Weighted // of the one pass that may hold large indexes
	copies *semaphore.Weighted // the bytes of scratch spaces; a job with a larger one takes it all
	reads  *semaphore.Weighted // the bytes of requests in flight
}

func newSharedMemory() sharedMemory {
	return sharedMemory{
		turn:   semaphore.NewWeighted(1),
		copies: semaphore.NewWeighted(memoryBytesMax),
		reads:  semaphore.NewWeighted(fragment.ObjectBytesMax),
	}
}

// AtOnce returns for how many chains Chain may run at a time. Under a Limit that is one, because the
// bucket may have room for only one job's indexes.
func (c *Compactor) AtOnce() int {
	if c.limited {
		return 1
	}
	return chainsAtOnce
}

func hasLargeIndexes(chain *fsm.Chain) bool {
	var bytes uint64
	for _, cut := range chain.Compactable() {
		bytes += cut.Index.Size
	}
	return bytes > smallIndexBytes
}

// takeTurn waits until the pass may hold large indexes. It keeps the turn until endTurn.
func (p *pass) takeTurn(ctx context.Context) error {
	if p.hasTurn {
		return nil
	}
	err := p.memory.turn.Acquire(ctx, 1)
	p.hasTurn = err == nil
	return err
}

func (p *pass) endTurn() {
	if p.hasTurn {
		p.memory.turn.Release(1)
	}
}
