package clustercmd

import (
	"cmp"
	"context"
	"sync"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// lateKeys opens the key store when the first key is needed. Most recoveries need none, and must neither wait
// for a key store that the environment names, nor fail with it.
type lateKeys struct {
	keys.Store
	cmd  *cobra.Command
	once sync.Once
	done func() error
	err  error
}

func (k *lateKeys) open(ctx context.Context) error {
	k.once.Do(func() {
		var store keys.Store
		store, k.done, k.err = connect.OfflineKeys(ctx, k.cmd)
		k.Store = cmp.Or(store, k.Store)
	})
	return k.err
}

// Key implements keys.Store.
func (k *lateKeys) Key(ctx context.Context, id keys.ID) (*keys.Key, error) {
	if err := k.open(ctx); err != nil {
		return nil, err
	}
	return k.Store.Key(ctx, id)
}

func (k *lateKeys) close() error {
	if k.done == nil {
		return nil
	}
	return k.done()
}
