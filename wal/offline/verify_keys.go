package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/encryption"
)

// keys reports each key that a log or the trash needs and the key store lacks, also if the log has no entry yet.
func (v *verifier) keys(ctx context.Context) error {
	if v.opts.Keys == nil {
		return nil
	}
	var logs []*fsm.Log
	for _, l := range v.Bucket.logs {
		if !fsm.IsBase(l.Name) {
			logs = append(logs, &fsm.Log{ID: l.ID, Name: l.Name, First: l.First, Fork: l.Fork, Base: l.Base, Config: fsm.LogConfig{Key: l.Key}})
		}
	}
	type logKey struct {
		log fragment.LogID
		key fragment.KeyID
	}
	checked := make(map[logKey]bool) // the trash may have many copies of a log
	for _, l := range append(logs, v.meta.trashedWithKeys...) {
		for _, id := range l.Keys() {
			if checked[logKey{l.ID, id}] {
				continue
			}
			checked[logKey{l.ID, id}] = true
			if err := v.key(ctx, l, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// key checks one key of a log.
func (v *verifier) key(ctx context.Context, l *fsm.Log, id fragment.KeyID) error {
	err := v.lacking[id]
	if err == nil {
		_, err = v.opts.Keys.Key(ctx, keys.ID(id))
	}
	if err == nil || errors.Is(err, keys.ErrNoStore) {
		return nil
	}
	p := Problem{Kind: KindKey, Object: fragment.ChainsPrefix(), Log: l.ID, Name: l.Name, Detail: fmt.Sprintf("cannot be read without key %s: %v", id, err)}
	switch {
	case errors.Is(err, keys.ErrUnreachable):
		return encryption.Error(v.nameOf(l.ID), err)
	case errors.Is(err, keys.ErrErased) && !v.exists(l.ID):
		p.Kind = NoteErased
		v.r.note(p)
	default:
		v.r.problem(p)
	}
	return nil
}

// exists reports whether current metadata have the log. A checkpoint or a backup cannot tell: it
// still has a log that was rightly erased later.
func (v *verifier) exists(id fragment.LogID) (found bool) {
	if v.opts.Metadata != nil {
		v.opts.Metadata(func(s *fsm.State) { _, found = s.Log(id) })
	}
	return found
}
