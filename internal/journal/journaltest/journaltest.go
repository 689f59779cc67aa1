// Package journaltest opens journal stores for tests.
package journaltest

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/journal"
)

// Registry is a journal.Registry in memory. The zero value is empty.
type Registry struct {
	mu     sync.Mutex
	epochs []fragment.Epoch
}

// Load implements journal.Registry.
func (r *Registry) Load() ([]fragment.Epoch, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.epochs), nil
}

// Save implements journal.Registry.
func (r *Registry) Save(epochs []fragment.Epoch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.epochs = slices.Clone(epochs)
	return nil
}

// Options returns those of a store in a new directory that admits every chain and never syncs.
// Opening them a second time is a restart of the node.
func Options(t testing.TB) journal.Options {
	return journal.Options{
		Dir: t.TempDir(), Registry: new(Registry), NoSync: true,
		Admit: func(context.Context, fragment.Epoch) error { return nil },
	}
}

// Open opens a store that is closed when the test ends.
func Open(t testing.TB, o journal.Options) *journal.Store {
	t.Helper()
	s, err := journal.Open(o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}
