package fsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func journalBucketsProto(buckets []fragment.JournalBucket) (all []*fsmpb.JournalBucket) {
	for _, b := range buckets {
		all = append(all, &fsmpb.JournalBucket{Id: b.ID, Url: b.URL})
	}
	return all
}

func journalBucketsOf(buckets []*fsmpb.JournalBucket) (all []fragment.JournalBucket) {
	for _, b := range buckets {
		all = append(all, fragment.JournalBucket{ID: b.GetId(), URL: b.GetUrl()})
	}
	return all
}

func (c *Chain) loadJournalBuckets(p *fsmpb.Chain) error {
	c.JournalBuckets = journalBucketsOf(p.GetJournalBuckets())
	want := 0
	if len(c.JournalBuckets) > 0 {
		want = len(c.JournalNonce)
	}
	if have := len(p.GetJournalNonce()); have != want {
		return fmt.Errorf("the nonce of its journals has %d bytes, want %d", have, want)
	}
	copy(c.JournalNonce[:], p.GetJournalNonce())
	return nil
}

// NewAcceptJournalLoss lets a KindJournal chain that is being sealed be sealed without
// enough of its journals. The same again is no change. Refused with *NotFoundError,
// *ChainStateError, *InvalidError.
func NewAcceptJournalLoss(e fragment.Epoch) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_AcceptJournalLoss{AcceptJournalLoss: &fsmpb.AcceptJournalLoss{Epoch: uint64(e)}}}
}

func (s *State) acceptJournalLoss(c *fsmpb.AcceptJournalLoss) (Result, error) {
	old, err := s.chain(fragment.Epoch(c.GetEpoch()))
	switch {
	case err != nil:
		return Result{}, err
	case old.Kind != KindJournal:
		return Result{}, &InvalidError{Field: "chain " + old.Epoch.String(), Reason: "has no journals"}
	case old.LossAccepted:
		return Result{Epoch: old.Epoch}, nil
	case old.State != ChainSealing:
		return Result{}, &ChainStateError{Epoch: old.Epoch, Have: old.State, Want: ChainSealing}
	}
	next := *old
	next.LossAccepted = true
	s.putChain(&next)
	return Result{Epoch: next.Epoch}, nil
}

// endJournaled begins to seal the open chains of which a node keeps a journal.
func (s *State) endJournaled(identity string) {
	s.reseal("", func(c *Chain) bool { return c.State == ChainOpen && slices.Contains(c.Journals, identity) })
}

// checkNewJournals checks the journals of a chain that is about to be granted.
func (s *State) checkNewJournals(c *Chain) error {
	if err := c.checkJournals(); err != nil {
		return &InvalidError{Field: "journals", Reason: err.Error()}
	}
	for _, identity := range c.Journals {
		if _, err := s.live(identity); err != nil {
			return err
		}
	}
	return nil
}

func (c *Chain) checkJournals() error {
	n := len(c.Journals) + len(c.JournalBuckets)
	switch {
	case c.LossAccepted && (c.Kind != KindJournal || c.State == ChainOpen):
		return fmt.Errorf("a loss of journals is accepted for a chain of kind %d that is %s", c.Kind, c.State)
	case c.Kind != KindJournal || c.State == ChainSealed:
		if n > 0 {
			return fmt.Errorf("a chain of kind %d that is %s has %d journals, want none", c.Kind, c.State, n)
		}
		return nil
	case len(c.Journals) == 0 && n > 0:
		return fragment.CheckJournalBuckets(c.JournalBuckets)
	case len(c.JournalBuckets) > 0:
		return errors.New("the chain has journals both on nodes and in buckets")
	case n != 1 && n != 3:
		return fmt.Errorf("the chain has %d journals, want 1 or 3", n)
	case c.Journals[0] != c.Node:
		return errors.New("the first journal is not the writer's")
	}
	for i, identity := range c.Journals {
		if slices.Contains(c.Journals[:i], identity) {
			return fmt.Errorf("node %.300q keeps two journals of the chain", identity)
		}
		if err := CheckNodeName("journal", identity); err != nil {
			return err
		}
	}
	return nil
}
