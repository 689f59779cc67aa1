package e2e

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
)

// readers are a classic and an incremental member, in the groups "g" and "h", that read "t".
type readers struct {
	w           *world
	classic     *member
	incremental *consumer
}

func (w *world) readers() *readers {
	r := &readers{w, w.member("g"), w.consumer("h", "a")}
	w.settle(r.classic)
	w.converge(r.incremental)
	return r
}

func (r *readers) commit(offset int64) {
	r.w.Helper()
	require.NoError(r.w, errors.Join(r.classic.heartbeat(), r.incremental.beat(), r.classic.commit(offset), r.incremental.commit(offset)))
}

// restart ends the term of both coordinators.
func (r *readers) restart() {
	r.w.Kill(0)
	r.w.Start(0)
	r.classic = r.classic.at(r.w.coordinator("g"))
	r.incremental.member = r.incremental.at(r.w.coordinator("h"))
}

// requireRemoved checks that the members cannot commit, and get an offset when they join again.
func (r *readers) requireRemoved(offset int64) {
	r.w.Helper()
	for _, m := range []*member{r.classic, r.incremental.member} {
		require.Equal(r.w, kerr.UnknownMemberID, m.commit(60))
		require.Equal(r.w, map[string]int64{"t/0": offset}, m.committed())
	}
	require.Equal(r.w, []error{kerr.UnknownMemberID, kerr.UnknownMemberID}, []error{r.classic.heartbeat(), r.incremental.beat()})
	before := r.incremental.at(0)
	again := r.w.readers()
	require.Equal(r.w, kerr.StaleMemberEpoch, before.commit(60), "the member has its id again")
	again.commit(offset + 1)
	again.restart()
	again.commit(offset + 2)
}

func (w *world) oldestItem() uint64 {
	for item, err := range w.Client().Trash(w.Context(), "t") {
		require.NoError(w, err)
		return item.ID
	}
	w.Fatal("the trash is empty")
	return 0
}

func (w *world) restoreItem(id uint64) (warnings []string) {
	restored, err := w.trashAt(0).RestoreTrash(w.Context(), api.TrashRestore{Name: "t", ID: id})
	require.NoError(w, err)
	return restored.Warnings
}

func TestMembersOfAReplacedTopicJoinAgain(t *testing.T) {
	for name, between := range map[string]func(*readers){
		"the members have read the other topic": func(r *readers) {
			r.commit(60)
			r.w.deleteTopic("t")
			_, err := r.w.Client().PurgeTrash(r.w.Context(), "t", r.w.newestItem())
			require.NoError(r.w, err)
		},
		"the coordinator has not seen the other topic": func(r *readers) { r.w.deleteTopic("t") },
		"the coordinator is new": func(r *readers) {
			r.commit(60)
			r.w.deleteTopic("t")
			r.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, nil, func(w *world) {
				w.produce(20)
				r := w.readers()
				r.commit(10)
				w.deleteTopic("t")
				w.CreateTopic("t", 2)
				between(r)
				w.restoreItem(w.oldestItem())
				r.requireRemoved(10)
			})
		})
	}
}

func (w *world) newestItem() (id uint64) {
	for item, err := range w.Client().Trash(w.Context(), "t") {
		require.NoError(w, err)
		id = item.ID
	}
	return id
}

func TestTheNextCoordinatorRemovesMembersOfAnEarlierState(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(20)
		r := w.readers()
		r.commit(10)
		admin, err := client.DialAdmin(w.Context(), client.Config{Addrs: []string{w.Node(0).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial})
		require.NoError(w, err)
		defer func() { require.NoError(w, admin.Close()) }()
		_, err = admin.ConfigureTopic(w.Context(), &logv1.ConfigureTopicRequest{Name: "t", Config: &logv1.LogConfig{RetentionBytes: new(uint64(1 << 30))}})
		require.NoError(w, err)
		r.commit(15)
		time.Sleep(time.Second)
		w.deleteTopic("t")
		warnings := w.restoreItem(w.oldestItem())
		require.Len(w, warnings, 1)
		require.Contains(w, warnings[0], "outside groups")
		r.restart()
		r.requireRemoved(10)
	})
}

func TestMembersStayWhenADeletionIsUndone(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(20)
		r := w.readers()
		for offset := range int64(3) {
			r.commit(offset)
			time.Sleep(time.Second)
			w.deleteTopic("t")
			if offset == 1 {
				r.restart()
				require.NoError(w, r.classic.heartbeat())
			}
			require.Empty(w, w.undo("t", "").Warnings)
		}
		r.restart()
		r.commit(10)
	})
}
