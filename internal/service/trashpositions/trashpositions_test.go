package trashpositions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// world is the metadata and the router of a Service. The function answer stands for the shards' writers.
type world struct {
	shardlog.Meta // nil: the tests need only the methods below
	t             *testing.T
	service       *Service
	state         *fsm.State
	leaderErr     error
	answer        func(*request) (*response, error)

	mu    sync.Mutex
	asked []fragment.LogID
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, state: fsm.New()}
	w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	w.service = &Service{
		Context: t.Context(), Meta: w, Router: w,
		Groups: groups.New(t.Context(), groups.Config{Meta: w}), Cursors: cursors.New(t.Context(), cursors.Config{Meta: w}),
		Subscriptions: subscriptions.New(t.Context(), subscriptions.Config{Meta: w}),
	}
	t.Cleanup(w.service.Groups.Close)
	t.Cleanup(w.service.Cursors.Close)
	t.Cleanup(w.service.Subscriptions.Close)
	return w
}

func (w *world) View(f func(*fsm.State))       { f(w.state) }
func (w *world) Confirm(context.Context) error { return w.leaderErr }

func (w *world) CarryPositions(_ context.Context, log fragment.LogID, q *request, _ func(context.Context, *request) (*response, error)) (*response, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, log)
	return w.answer(q)
}

func (w *world) apply(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w.t, errors.Join(err, r.Err))
	return r
}

// shard creates the log of a shard of "groups" or "cursors".
func (w *world) shard(kind string, i int) fragment.LogID {
	name := fmt.Sprintf("%s%s/%02d", fsm.InternalPrefix, kind, i)
	return w.apply(fsm.NewCreateInternalLog(name, fsm.LogConfig{EntryBytesMax: 1}, 1)).Log.ID
}

// restoredItem returns an item whose log, of cursor shard 1, has come back as one of shard 2.
func restoredItem(reason fsm.TrashReason) *fsm.TrashItem {
	return &fsm.TrashItem{ID: 100, Reason: reason, Logs: []fsm.TrashedLog{{Log: &fsm.Log{ID: 10*shardlog.Count + 1}}}, Restored: 10*shardlog.Count + 2}
}

func TestKeepAsksEachWriterOnce(t *testing.T) {
	w := newWorld(t)
	w.answer = func(*request) (*response, error) { return &response{}, nil }
	writers := map[fragment.LogID]string{w.shard("groups", 0): "a", w.shard("groups", 1): "a", w.shard("cursors", 0): "b"}
	w.shard("cursors", 1) // has no writer
	chains := map[string]fragment.Epoch{}
	for _, node := range []string{"a", "b"} {
		w.apply(fsm.NewRegisterBoot(fsm.Node{Identity: node, Name: node, Boot: 1, Feature: fsm.FeatureLevel}))
		chains[node] = w.apply(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 8})).Epoch
	}
	for log, node := range writers {
		w.apply(fsm.NewAttach(log, chains[node], 1, 0, false))
	}

	require.NoError(t, w.service.Keep(t.Context(), restoredItem(fsm.TrashDeleted)))
	require.Empty(t, w.asked, "a deleted log takes no commits")

	require.NoError(t, w.service.Keep(t.Context(), restoredItem(fsm.TrashTrimmed)))
	require.Len(t, w.asked, 2)
	require.ElementsMatch(t, []string{"a", "b"}, []string{writers[w.asked[0]], writers[w.asked[1]]})
}

func TestRestoreAddsUpTheShards(t *testing.T) {
	w := newWorld(t)
	require.False(t, w.service.HasGroups())
	w.shard("cursors", 1)
	w.shard("cursors", 3)
	want := []fragment.LogID{w.shard("groups", 0), w.shard("groups", 5), w.shard("cursors", 2)}
	require.True(t, w.service.HasGroups())
	w.answer = func(q *request) (*response, error) {
		if q.GetStep() == peerv1.CarryStep_CARRY_STEP_RESTORE_CURSORS {
			return &response{Restored: 3, Lowered: 1, Lost: true}, nil
		}
		return &response{Restored: 2, Refused: 1}, nil
	}

	r, err := w.service.Restore(t.Context(), restoredItem(fsm.TrashDeleted))
	require.NoError(t, err)
	require.ElementsMatch(t, want, w.asked)
	require.Equal(t, 4, r.Groups)
	require.Equal(t, 3, r.Cursors)
	require.Equal(t, []string{
		"The positions of 2 groups are not restored: no Kafka topic has the new name. Check them with: wpd group list",
		"Some cursors come back without their positions, because the trash could not keep them all. Check them with: wpd cursor list",
		"The positions of 1 cursor were beyond the end of what is restored, and are set back to that end. Check them with: wpd cursor list",
	}, r.Warnings)
}

func TestCursorsAreFetchedInPages(t *testing.T) {
	w := newWorld(t)
	w.shard("cursors", 1)
	pages := map[string]*response{
		"":  {Cursors: []*peerv1.KeptCursor{{Name: "a", NextLsn: 1}, {Name: "b", NextLsn: 2}}, More: true},
		"b": {Cursors: []*peerv1.KeptCursor{{Name: "c", NextLsn: 3, Hold: true}}, Lost: true},
	}
	w.answer = func(q *request) (*response, error) { return pages[q.GetAfter().GetName()], nil }

	kept, evicted, err := w.service.fetchCursors(t.Context(), restoredItem(fsm.TrashDeleted), 2)
	require.NoError(t, err)
	require.True(t, evicted)
	require.Equal(t, []shardlog.KeptPosition{{Name: "a", LSN: 1}, {Name: "b", LSN: 2}, {Name: "c", LSN: 3, Hold: true}}, kept)
}

func TestRestoreOutlastsATakeOverButNotAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.shard("groups", 5)
		restore := func(outage time.Duration) error {
			end := time.Now().Add(outage)
			w.answer = func(*request) (*response, error) {
				if time.Now().Before(end) {
					return nil, api.ErrUnavailable
				}
				return &response{}, nil
			}
			_, err := w.service.Restore(t.Context(), restoredItem(fsm.TrashDeleted))
			return err
		}
		require.NoError(t, restore(callPatience/2))
		err := restore(2 * callPatience)
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.ErrorContains(t, err, "shard 5")
	})
}

func TestServe(t *testing.T) {
	w := newWorld(t)
	const step = peerv1.CarryStep_CARRY_STEP_LIST_CURSORS
	for _, q := range []*request{{Step: step, Shard: shardlog.Count}, {Step: step, ForShard: shardlog.Count}} {
		_, err := w.service.Serve(t.Context(), q)
		require.ErrorIs(t, err, api.ErrInvalid)
	}

	a, err := w.service.Serve(t.Context(), &request{Step: step, Shard: shardlog.Count - 1, Item: 100})
	require.NoError(t, err)
	require.True(t, a.GetLost(), "the item is gone")

	w.leaderErr = errors.New("no leader")
	_, err = w.service.Serve(t.Context(), &request{Step: peerv1.CarryStep_CARRY_STEP_CATCH_UP})
	require.ErrorIs(t, err, api.ErrUnavailable)
}
