package wal

import (
	"context"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/importing"
)

// settleMirrored decides what a restored copy of a mirror is. A mirror finds its copies by name, so under the old name
// it goes on with it. Under another name no mirror would ever complete the copy, so it becomes an ordinary topic, as a
// fork does. It can be repeated.
func (r *trashRestore) settleMirrored(ctx context.Context) error {
	was := r.item.Logs[0].Import
	if !was.Active() || !importing.IsMirrored(was.Source) {
		return nil
	}
	if r.answer.Name == r.item.Name() {
		r.warn("%q is a mirror's copy again, and takes no other appends. Run wpd mirror to go on with it: that names each group which no longer gets the source's offsets.", r.answer.Name)
		return nil
	}
	r.warn("%q has the records that a mirror had copied. It is an ordinary topic, because a mirror goes on with a copy only under the old name.", r.answer.Name)
	_, err := r.meta.Propose(ctx, fsm.NewPromoteImport(r.item.Restored))
	return err
}
