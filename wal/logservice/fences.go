package logservice

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// With CheckFences, a client asks whether its Writers may still append, without appending.
//
// One call covers many Writers, and a node answers it from memory. The call never waits for a fence: the client
// repeats it. So a node keeps nothing for a watched Writer, and a take-over, a broken connection or a shutdown
// needs no handling of its own.

// ClaimsMax bounds the claims of one call.
const ClaimsMax = 1000

// Claim is what a Writer's next batch would carry.
type Claim struct {
	Log        fragment.LogID
	Generation fragment.Generation
	// Producer is 0 unless the producer is named. A Writer replaces an anonymous one by itself.
	Producer fragment.ProducerID
	Epoch    fragment.ProducerEpoch
}

// ClaimResults answers a call.
type ClaimResults struct {
	// Errors has an element for each claim. Nil means that it holds. *api.FencedError, api.ErrUnknownProducer and
	// api.ErrNotFound rest on durable state, and are final. After api.ErrUnavailable the caller asks again.
	Errors      []error
	Incarnation uint64 // of the cluster, as in api.Ack
}

// FenceChecker is the call that checks claims.
type FenceChecker interface {
	// CheckFences checks claims. With confirm, a claim that holds did so at some moment during the call. Without it,
	// the node may not know of a recent fence yet. An error that matches api.ErrClosed says that the node has ended.
	CheckFences(ctx context.Context, claims []Claim, confirm bool) (ClaimResults, error)
}

// CheckGeneration compares the claim with a log's generation. A lower one counts too: a log that was restored
// from before the claim's generation admits other writers.
func (c Claim) CheckGeneration(present fragment.Generation) error {
	if present == c.Generation {
		return nil
	}
	return &api.FencedError{What: "generation", Have: uint64(c.Generation), Want: uint64(present)}
}

// ClaimMayLag reports whether a claim's error could also come from a node that does not know of the Writer yet.
// Such an error counts only after the leader has confirmed the node's state.
func ClaimMayLag(err error) bool {
	if fenced, ok := errors.AsType[*api.FencedError](err); ok {
		return fenced.Want < fenced.Have
	}
	return errors.Is(err, api.ErrUnknownProducer) || errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrDeleted)
}

// ClaimUnanswered returns the error of a claim that could not be checked. It hides the cause's identity,
// which a client could take for the end of its Writer.
func ClaimUnanswered(cause error) error {
	return fmt.Errorf("%w: check the writer's fence: %v", api.ErrUnavailable, cause)
}

// ClaimSubset is some claims of a call, which are checked together.
type ClaimSubset struct {
	Claims  []Claim
	indexes []int
}

// Add adds the claim that has an index in the call.
func (s *ClaimSubset) Add(index int, c Claim) {
	s.Claims = append(s.Claims, c)
	s.indexes = append(s.indexes, index)
}

// Answer puts the outcome of checking s.Claims into the call's errors.
func (s *ClaimSubset) Answer(all []error, r ClaimResults, err error) {
	for i, index := range s.indexes {
		if err != nil {
			all[index] = ClaimUnanswered(err)
		} else {
			all[index] = r.Errors[i]
		}
	}
}
