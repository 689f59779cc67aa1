package chaintest

import (
	"context"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
)

// CopyState returns the metadata as they are now. Later commands do not change the copy.
func (w *World) CopyState() (copied *fsm.State) {
	w.View(func(s *fsm.State) { copied = s.Freeze().Copy() })
	return copied
}

// CompactAll compacts the chain's cuts. The objects that the packs replace stay in the store.
func (w *World) CompactAll() {
	_, err := compaction.New(compaction.Config{Store: w.Store, Meta: w}).Chain(w.t.Context(), Epoch, true)
	require.NoError(w.t, err)
}

// DeleteGarbage deletes the objects that are dead in the current metadata.
func (w *World) DeleteGarbage() {
	_, err := collect.Sweep(w.t.Context(), w.Store, w.CopyState(), func(context.Context) error { return nil })
	require.NoError(w.t, err)
}

// LoseAll removes the objects under some prefixes from the store.
func (w *World) LoseAll(prefixes ...string) {
	for _, prefix := range prefixes {
		for _, key := range w.Mem.Keys(prefix) {
			w.Mem.Lose(key)
		}
	}
}
