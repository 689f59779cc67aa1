package segment

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Stop ends a chain that is being sealed: no further fragment is started. Creates in flight continue, and are settled
// according to their outcome. The fragments after them are settled with ErrSealed. It is idempotent.
func (w *Writer) Stop() {
	w.mu.Lock()
	w.stopLocked(ErrSealed)
	w.idle.Broadcast()
	w.mu.Unlock()
	w.settle()
}

// SealedAt tells the writer that the chain's committed seal is object n. All fragments below n are part of the chain,
// even those whose creates have not returned. They are settled as durable, and the writer stops waiting for creates.
// All later fragments are settled with ErrSealed.
func (w *Writer) SealedAt(n uint64) {
	w.mu.Lock()
	w.stopLocked(ErrSealed)
	w.sealedAt = n
	w.idle.Broadcast()
	w.mu.Unlock()
	w.cancel()
	w.settle()
}

// countedLocked reports whether a fragment whose create failed with err is part of the chain anyway: the outcome of the
// create is unknown, but the seal comes after it. A gap replaces it only if the store lost it after a sealer had read
// it; its entries were then durable, and are reported lost. In a journal chain a gap may replace a fragment that never
// existed, so no fragment is counted there.
func (w *Writer) countedLocked(f *filling, err error) bool {
	_, foreign := errors.AsType[*ForeignError](err)
	return w.journal == nil && f.n < w.sealedAt && !foreign && !errors.Is(err, ErrSealed)
}

// Look reads the key of the next fragment to find out whether the chain was sealed. If so, it ends the chain, as a
// failed create would. It is for a writer that may not start creates, for example without a lease. It does nothing
// while creates are in flight, or if no fragment is waiting.
func (w *Writer) Look(ctx context.Context) error {
	w.mu.Lock()
	n := w.durable + 1
	idle := w.inFlight > 0 || w.err != nil || len(w.closed) == 0 && w.open.empty()
	w.mu.Unlock()
	if idle {
		return nil
	}
	head, err := readHead(ctx, w.store, w.chain, n)
	switch verdict := checked.VerdictOf(err); {
	case verdict == checked.Missing, verdict == checked.Misplaced:
		return nil
	case err != nil:
		return fmt.Errorf("look at %s: %w", fragment.ChainKey(w.chain.Epoch, n), err)
	case w.journal != nil && head.Nonce != w.chain.Nonce:
		// A sealer has put a recovered fragment, a gap or the seal there.
	case head.Kind != fragment.KindSeal:
		return nil // leave any other object for a create to judge
	}
	w.Stop()
	return nil
}
