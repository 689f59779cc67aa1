package bucketjournal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// checkUnfenced returns nil if no sealer had fenced a chain when the call began. It changes nothing in the buckets.
//
// A sealer creates stop in a fence quorum of the members, and nothing deletes it. Every quorum has one of those.
func (s *Set) checkUnfenced(ctx context.Context, epoch fragment.Epoch, nonce fragment.Nonce, members []fragment.JournalBucket) error {
	unfenced := func(c chainSlots, ctx context.Context) (none struct{}, _ error) {
		stopped, err := c.stopped(ctx)
		if stopped {
			return none, errSealing
		}
		return none, err
	}
	_, err := askMembers(ctx, s, chainName{epoch, nonce}, members, journal.Quorum(len(members)), unfenced)
	return err
}

// question reads something from a chain's journal in one member.
type question[T any] func(chainSlots, context.Context) (T, error)

// askMembers asks all members at once, and returns the first need answers.
func askMembers[T any](ctx context.Context, s *Set, name chainName, members []fragment.JournalBucket, need int, ask question[T]) ([]T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, len(members))
	for _, m := range members {
		go func() {
			value, err := askMember(ctx, s, name, m, ask)
			answers <- answer{value, err}
		}()
	}
	var values []T
	var problems []error
	for len(values) < need && len(members)-len(problems) >= need {
		if a := <-answers; a.err != nil {
			problems = append(problems, a.err)
		} else {
			values = append(values, a.value)
		}
	}
	if len(values) < need {
		return nil, fmt.Errorf("%d of its %d journal buckets must answer: %w", need, len(members), journal.JoinProblems(problems))
	}
	return values, nil
}

func askMember[T any](ctx context.Context, s *Set, name chainName, named fragment.JournalBucket, ask question[T]) (none T, _ error) {
	b, store, err := s.find(ctx, named)
	if err != nil {
		return none, err
	}
	value, err := ask(chainSlots{store: store, name: name}, ctx)
	if err == nil {
		// Last, so that a bucket which was emptied at any time before does not pass for a short or unfenced journal.
		err = checkIdentity(ctx, store, named.ID)
	}
	if err != nil {
		return none, fmt.Errorf("journal bucket %s: %w", b.URL, err)
	}
	return value, nil
}
