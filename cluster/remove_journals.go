package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// journalSealWait is how long a removal waits for the seals of a node's journal chains.
const journalSealWait = 8 * time.Second

// sealJournaled seals the chains for which a node keeps a journal, while sealers can still
// read that journal. They need two of a chain's three journals, and a removed node's is
// unavailable. The state machine ends any chain that is opened between this call and the
// removal.
func (m *Member) sealJournaled(ctx context.Context, identity string) error {
	var chains []*fsm.Chain
	m.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if slices.Contains(c.Journals, identity) && !c.LossAccepted {
				chains = append(chains, c)
			}
		}
	})
	if !m.migrated() {
		return checkSealableWithout(m.machine.copyState(), identity, chains)
	}
	for _, c := range chains {
		if c.State != fsm.ChainOpen {
			continue
		}
		if _, err := m.Propose(ctx, fsm.NewBeginSeal(c.Epoch, 0, m.me.Identity)); err != nil {
			return fmt.Errorf("end chain %d, of which node %s keeps a journal: %w", uint64(c.Epoch), identity, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, journalSealWait)
	defer cancel()
	for _, c := range chains {
		if !m.awaitSealed(ctx, c.Epoch) {
			return &MemberError{Identity: identity, Reason: fmt.Sprintf(
				"keeps a journal of chain %d, which is not sealed yet: try again, and see wpd status if this lasts", uint64(c.Epoch))}
		}
	}
	return nil
}

// checkSealableWithout replaces the seals while the cluster waits for its migration, because this version
// seals nothing until then. It refuses a removal that would leave a chain without a majority of its journals.
func checkSealableWithout(s *fsm.State, identity string, chains []*fsm.Chain) error {
	for _, c := range chains {
		left := 0
		for _, keeper := range c.Journals {
			if n, ok := s.Node(keeper); ok && !n.Removed && keeper != identity {
				left++
			}
		}
		if left <= len(c.Journals)/2 {
			return &MemberError{Identity: identity, Reason: fmt.Sprintf("keeps a journal without which chain %d cannot be sealed: "+
				"restart it with this version, or use wpd cluster recover if its disk is lost", uint64(c.Epoch))}
		}
	}
	return nil
}

func (m *Member) awaitSealed(ctx context.Context, e fragment.Epoch) (sealed bool) {
	for {
		changed := m.Changed()
		m.View(func(s *fsm.State) {
			c, ok := s.Chain(e)
			sealed = ok && c.State == fsm.ChainSealed
		})
		if sealed {
			return true
		}
		select {
		case <-changed:
		case <-m.closing:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
