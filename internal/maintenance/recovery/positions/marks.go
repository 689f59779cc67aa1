package positions

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A bucket or a machine that is put back to a copy has the same incarnation, so only an api.HistoryMark tells that it gives
// LSNs out again. The node that starts on the copy has a new nonce, and appends to new chains. An entry never leaves
// the chain that has stored it. So the metadata alone make and check a mark.

// MarkAt returns the mark of a position. s must know the extent of the entry before it, or the mark is wrong. The mark is zero
// if that extent was dropped, or if its chain has no nonce. So there is none below fsm.LevelChainNonce.
func MarkAt(s *fsm.State, log fragment.LogID, next fragment.LSN) api.HistoryMark {
	l, ok := s.Log(log)
	if !ok || next <= 1 {
		return api.HistoryMark{}
	}
	x, _, ok := visibility.ExtentAt(l, next-1)
	if !ok {
		return api.HistoryMark{}
	}
	c, ok := s.Chain(x.Epoch)
	if !ok || c.Nonce == (fragment.Nonce{}) {
		return api.HistoryMark{}
	}
	return api.HistoryMark{Next: next, Chain: api.ChainMark(c.Epoch, c.Nonce)}
}

// Contradicts reports whether s shows another history than a mark, or is too old to know its chain or extent.
// If the entry before the mark is trimmed or cleaned, and its extent is dropped, only the chain itself can be compared.
func Contradicts(s *fsm.State, log fragment.LogID, m api.HistoryMark) bool {
	l, ok := s.Log(log)
	if !ok || m.Chain == 0 {
		return false
	}
	epoch := m.Epoch()
	if x, _, ok := visibility.ExtentAt(l, m.Next-1); ok && x.Epoch != epoch {
		return true
	}
	c, ok := s.Chain(epoch)
	if !ok {
		return epoch > s.HighestEpoch()
	}
	mayBeAdopted := c.Nonce == (fragment.Nonce{}) && c.Incarnation < s.Cluster().Incarnation
	return !mayBeAdopted && api.ChainMark(c.Epoch, c.Nonce) != m.Chain
}

// CheckMark returns api.ErrOtherHistory unless the log has the entries that a mark vouches for. It does not know the log's
// tail, so the caller must first find that the log reaches its position. Only a refusal asks the leader.
func CheckMark(ctx context.Context, c Cluster, log fragment.LogID, m api.HistoryMark) error {
	contradicted := func() (found bool) {
		c.View(func(s *fsm.State) { found = Contradicts(s, log, m) })
		return found
	}
	if m.Chain == 0 || !contradicted() {
		return nil
	}
	if err := c.Confirm(ctx); err != nil {
		return err
	}
	if contradicted() {
		return api.ErrOtherHistory
	}
	return nil
}
