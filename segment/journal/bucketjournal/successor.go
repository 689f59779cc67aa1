package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fsm"
)

// mainBucketPatience is how long the main bucket has before the journal buckets are asked too. It is half of the time that
// package auth gives a confirmation.
const mainBucketPatience = time.Second

var errNoJournalChain = errors.New("no log is on a chain with journal buckets")

// SuccessorMember is the cluster.Member of a stateless node.
type SuccessorMember interface {
	Confirm(ctx context.Context) error
	View(func(*fsm.State))
	Err() error
}

// SuccessorCheck lets a stateless node rule out a serving successor, also while its main bucket does not answer. Safe for
// concurrent use.
//
// Only a newer instance can revoke a token or erase a key without this one's knowledge. Before it serves its first
// call, it fences the journal buckets of each earlier chain that has logs. So no such call was served while one of
// those chains is unfenced.
//
// That is less than cluster.Member.Confirm proves: a successor may already own the metadata, and the last record of
// this instance may be stored without an answer. If that record takes the last log off the chain, the fence comes only
// with the successor's sweep, just after its start. So the check must not stand in for a read barrier or guard a deletion.
type SuccessorCheck struct {
	member   SuccessorMember
	journals *Set

	// Concurrent calls share a round of reads, because every unknown token causes a call.
	turn   chan struct{} // held during a round
	rounds atomic.Uint64 // that have begun
	passed uint64        // the last round that found no fence; guarded by turn
}

// NewSuccessorCheck returns the SuccessorCheck of a stateless member.
func NewSuccessorCheck(m SuccessorMember, j *Set) *SuccessorCheck {
	return &SuccessorCheck{member: m, journals: j, turn: make(chan struct{}, 1)}
}

// Confirm returns nil if no newer instance had served a call when this call began. It makes no request to the
// journal buckets while the main bucket answers in time.
func (c *SuccessorCheck) Confirm(ctx context.Context) error {
	earlier := c.rounds.Load()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan error, 2)
	go func() { answers <- c.member.Confirm(ctx) }()
	askJournals := time.AfterFunc(mainBucketPatience, func() { answers <- c.confirmInJournals(ctx, earlier) })
	defer askJournals.Stop()

	first := <-answers
	if first == nil {
		return nil
	}
	if askJournals.Stop() {
		answers <- c.confirmInJournals(ctx, earlier)
	}
	second := <-answers
	if second == nil {
		return nil
	}
	return errors.Join(first, second)
}

// confirmInJournals returns nil if a round after the given one has found no fence.
func (c *SuccessorCheck) confirmInJournals(ctx context.Context, earlier uint64) error {
	select {
	case c.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-c.turn }()
	if c.passed <= earlier {
		round := c.rounds.Add(1)
		if err := c.checkChain(ctx); err != nil {
			return fmt.Errorf("ask the journal buckets for a newer instance: %w", err)
		}
		c.passed = round
	}
	return c.member.Err() // the main bucket may have shown a successor that has not fenced the journals yet
}

func (c *SuccessorCheck) checkChain(ctx context.Context) error {
	chain := c.chainWithLogs()
	if chain == nil {
		return errNoJournalChain
	}
	if err := c.journals.checkUnfenced(ctx, chain.Epoch, chain.JournalNonce, chain.JournalBuckets); err != nil {
		return err
	}
	// A chain that this instance has sealed meanwhile gets no fence.
	if now := c.chainWithLogs(); now == nil || now.Epoch != chain.Epoch {
		return fmt.Errorf("chain %d has changed during the check", uint64(chain.Epoch))
	}
	return nil
}

// chainWithLogs returns the first chain that a successor must fence; nil if there is none.
func (c *SuccessorCheck) chainWithLogs() (found *fsm.Chain) {
	c.member.View(func(s *fsm.State) {
		for chain := range s.Unsealed() {
			if chain.State != fsm.ChainOpen || len(chain.JournalBuckets) == 0 {
				continue
			}
			for range s.LogsOn(chain.Epoch) {
				found = chain
				return
			}
		}
	})
	return found
}
