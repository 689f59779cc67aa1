package keystore

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// ForPass returns a view of s for one pass over many objects. It does not ask again for a key that
// has failed, nor for any once the store was unreachable: each object would wait for the same answer.
// The view is a keys.Copies if s is one.
func ForPass(s keys.Store) keys.Store {
	p := &pass{Store: s, failed: make(map[keys.ID]error)}
	if copies, ok := s.(keys.Copies); ok {
		return passWithCopies{p, copies}
	}
	return p
}

type passWithCopies struct {
	*pass
	keys.Copies
}

type pass struct {
	keys.Store
	mu          sync.Mutex
	failed      map[keys.ID]error
	unreachable error
}

func (p *pass) Key(ctx context.Context, id keys.ID) (*keys.Key, error) {
	if key := p.Cached(id); key != nil {
		return key, nil
	}
	p.mu.Lock()
	err := cmp.Or(p.failed[id], p.unreachable)
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	key, err := p.Store.Key(ctx, id)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil || ctx.Err() != nil:
	case errors.Is(err, keys.ErrUnreachable):
		p.unreachable = err
	default:
		p.failed[id] = err
	}
	return key, err
}
