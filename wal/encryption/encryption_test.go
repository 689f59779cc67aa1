package encryption

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/tasks"
)

// world is a node without Raft, with a key store in memory.
type world struct {
	metadata.Source // nil: the tests need only the methods below
	t               *testing.T
	state           *fsm.State
	store           *store
	keys            *Keys
}

// store notes the names that it has made keys for.
type store struct {
	keys.Memory
	created  []string
	ownerErr error
}

func (s *store) Create(ctx context.Context, log string) (keys.ID, error) {
	s.created = append(s.created, log)
	return s.Memory.Create(ctx, log)
}

func (s *store) CheckOwner(context.Context) error { return s.ownerErr }

func newWorld(t *testing.T) *world {
	w := &world{t: t, state: fsm.New(), store: &store{}}
	meta := &metadata.Client{Source: w, Tasks: tasks.New(), Logger: slog.New(slog.DiscardHandler)}
	t.Cleanup(meta.Tasks.Stop)
	w.keys = &Keys{Store: w.store, Owned: w.store, Meta: meta}
	w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	w.apply(fsm.NewSetTrashWindow(fragment.Micros(time.Hour.Microseconds())))
	return w
}

func (w *world) View(f func(*fsm.State))     { f(w.state) }
func (*world) Confirm(context.Context) error { return nil }
func (*world) LogLimit() logbudget.NodeLimit { return logbudget.NodeLimit{} }

func (w *world) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, error) {
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	return r, errors.Join(err, r.Err)
}

func (w *world) apply(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.Propose(w.t.Context(), c)
	require.NoError(w.t, err)
	return r
}

func creation(name string) *fsmpb.Command {
	return fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: 1}, 1)
}

func (w *world) create(name string, encrypt bool) *fsm.Log {
	w.t.Helper()
	c := creation(name)
	_, err := w.keys.Assign(w.t.Context(), c, encrypt, false)
	require.NoError(w.t, err)
	return w.apply(c).Log
}

// toTrash returns a function that deletes a log, and keeps it in the trash.
func (w *world) toTrash(l *fsm.Log) func() error {
	return func() error {
		c := fsm.NewDeleteLog(l.ID)
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: 1, Tails: []uint64{1}})
		_, err := w.Propose(w.t.Context(), c)
		return err
	}
}

func (w *world) trash() (items []*fsm.TrashItem) {
	for item := range w.state.Trash() {
		items = append(items, item)
	}
	return items
}

func (w *world) hasKey(l *fsm.Log) bool { return w.keys.Cached(l.Config.Key) != nil }

func TestOnlyALogThatWillBeCreatedGetsAKey(t *testing.T) {
	w := newWorld(t)
	require.Zero(t, w.create("plain", false).Config.Key)
	require.True(t, w.hasKey(w.create("asked", true)))
	w.keys.Default = true
	require.True(t, w.hasKey(w.create("default", false)))

	_, err := w.keys.Assign(t.Context(), creation("asked"), true, false)
	require.ErrorIs(t, err, api.ErrExists)
	id, err := w.keys.Assign(t.Context(), creation("only-checked"), true, true)
	require.NoError(t, err)
	require.NotZero(t, id)
	require.Equal(t, []string{"asked", "default"}, w.store.created)
}

func TestAStoresErrorIsNoFactAboutTheLog(t *testing.T) {
	for cause, want := range map[error]error{
		keys.ErrErased:      api.ErrErased,
		keys.ErrMissing:     api.ErrKey,
		keys.ErrWrongMaster: api.ErrKey,
		keys.ErrNoStore:     api.ErrKey,
		keys.ErrUnreachable: api.ErrUnavailable,
	} {
		err := Error("orders", fmt.Errorf("%w: %w", cause, fs.ErrNotExist))
		require.ErrorIs(t, err, want)
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
}

func TestEraseDestroysTheKeyAndWhatTheTrashHasOfIt(t *testing.T) {
	w := newWorld(t)
	erased, other := w.create("erased", true), w.create("other", true)
	require.NoError(t, w.toTrash(other)())
	require.NoError(t, w.keys.Erase(t.Context(), erased.ID, nil))
	require.True(t, w.hasKey(erased), "that was only a check")

	require.NoError(t, w.keys.Erase(t.Context(), erased.ID, w.toTrash(erased)))
	require.False(t, w.hasKey(erased))
	require.True(t, w.hasKey(other))
	require.Len(t, w.trash(), 1)
	require.Equal(t, "other", w.trash()[0].Name())
	_, err := w.keys.Get(t.Context(), erased.ID, erased.Name, erased.Config.Key)
	require.ErrorIs(t, err, api.ErrDeleted)
}

func TestARefusedErasureKeepsTheLogAndItsKey(t *testing.T) {
	w := newWorld(t)
	ctx := t.Context()
	plain, l := w.create("plain", false), w.create("orders", true)
	require.ErrorContains(t, w.keys.Erase(ctx, plain.ID, w.toTrash(plain)), "is not encrypted")
	require.ErrorContains(t, w.keys.EraseKey(ctx, keys.ID(l.Config.Key)), "needs the key")
	require.ErrorIs(t, w.keys.Erase(ctx, l.ID, func() error { return api.ErrNotAllowed }), api.ErrNotAllowed)

	w.store.Fail(keys.ErrUnreachable)
	require.ErrorIs(t, w.keys.Erase(ctx, l.ID, w.toTrash(l)), api.ErrUnavailable)
	w.store.Fail(nil)
	w.store.ownerErr = keys.ErrNotOwner
	require.ErrorIs(t, w.keys.Erase(ctx, l.ID, w.toTrash(l)), keys.ErrNotOwner)

	require.Empty(t, w.trash())
	require.True(t, w.hasKey(l))
}

func TestAnInterruptedErasureSaysHowToFinish(t *testing.T) {
	w := newWorld(t)
	l := w.create("orders", true)
	err := w.keys.Erase(t.Context(), l.ID, func() error {
		w.store.Fail(keys.ErrUnreachable)
		return w.toTrash(l)()
	})
	require.ErrorIs(t, err, api.ErrUncertain)
	require.ErrorContains(t, err, "wpd key erase "+keys.ID(l.Config.Key).String())

	w.store.Fail(nil)
	require.NoError(t, w.keys.EraseKey(t.Context(), keys.ID(l.Config.Key)))
	require.False(t, w.hasKey(l))
}

func TestARestoredLogSharesNoKey(t *testing.T) {
	for _, c := range []struct{ encrypted, byDefault, itemStays, newKey bool }{
		{},
		{byDefault: true, newKey: true},
		{encrypted: true, byDefault: true},
		{encrypted: true, itemStays: true, newKey: true},
	} {
		w := newWorld(t)
		require.NoError(t, w.toTrash(w.create("orders", c.encrypted))())
		w.keys.Default = c.byDefault
		id, err := w.keys.ForRestore(t.Context(), w.trash()[0], "orders", c.itemStays)
		require.NoError(t, err)
		require.Equal(t, c.newKey, id != nil, "%+v", c)
	}
}

func TestADigestConfirmsNoGuessWithoutTheKey(t *testing.T) {
	w := newWorld(t)
	digestIn := func(l *fsm.Log) string {
		digest, err := w.keys.Digest(t.Context(), l.ID, "digest")
		require.NoError(t, err)
		return digest
	}
	a, b := w.create("a", true), w.create("b", true)
	require.Equal(t, "digest", digestIn(w.create("plain", false)))
	first := digestIn(a)
	require.Equal(t, first, digestIn(a))
	require.NotEqual(t, first, digestIn(b))
}
