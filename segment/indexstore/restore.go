package indexstore

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
)

// RestoreStates stores the missing copies of parts[i] again. parts are the state parts of an index, and
// states its rebuilt states. A damaged copy stays as it is.
// Errors: *fragment.CorruptError if the states do not give the part's bytes; those of Create.
func (w Writer) RestoreStates(ctx context.Context, states []fragment.LogState, parts []Part, i int) error {
	states = producersOf(states)
	position := func(b Block) int {
		return sort.Search(len(states), func(j int) bool { return states[j].Log >= b.First.Log })
	}
	if i+1 < len(parts) {
		states = states[:position(parts[i+1].Blocks[0])]
	}
	var data []byte
	for _, b := range slices.Backward(parts[i].Blocks) {
		first := position(b)
		block := w.encode(&fragment.Index{States: states[first:]})
		data = append(slices.Concat(block.Parts...), data...)
		states = states[:first]
	}
	keys := parts[i].ID.Keys(w.Epoch)
	if err := parts[i].ID.Check(keys[0], data); err != nil {
		return err
	}
	for _, key := range keys {
		if err := w.Create(ctx, key, data); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}
