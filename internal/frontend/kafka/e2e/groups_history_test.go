package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const sampleEvery = 15 * time.Second

func (w *world) lags(at int, group string) []int64 {
	w.Helper()
	answer, err := w.admin(at).GetGroup(w.Context(), &logv1.GetGroupRequest{Name: group, History: true})
	require.NoError(w, err)
	return answer.Group.Topics[0].GetHistory().GetLags()
}

// requireIdle lets the nodes take two samples.
func (w *world) requireIdle() {
	w.Helper()
	var requests blobtest.RequestCounter
	for _, i := range w.Up() {
		w.Node(i).Faults.Hook(requests.Hook)
	}
	time.Sleep(2 * sampleEvery)
	require.Zero(w, requests.Load(), "requests to the bucket")
}

func TestLagHistory(t *testing.T) {
	t.Parallel()
	inWorld(t, 3, nil, func(w *world) {
		const name = "a/b. <i>"
		w.produce(10)
		m := w.member(name)
		require.NoError(w, m.commit(4, 0))
		_, err := w.Node(0).Node().MoveLog(w.Context(), "t~0", w.Node((w.coordinator(name)+1)%3).Name)
		require.NoError(w, err)
		time.Sleep(sampleEvery)
		w.produce(5)
		time.Sleep(3 * sampleEvery) // a new cluster writes once after a minute, also without groups
		w.requireIdle()
		for at := range 3 {
			require.Equal(w, []int64{6, 11, 11, 11, 11, 11}, w.lags(at, name))
		}
		require.Nil(w, w.show(w.admin(0), name).Topics[0].History, "it was not asked for")

		m = w.member(name)
		require.NoError(w, m.delete())
		require.NoError(w, m.commit(15))
		require.Empty(w, w.lags(0, name), "another group of that name")
		time.Sleep(sampleEvery)
		require.Equal(w, []int64{0}, w.lags(0, name))
	})
}

func TestLagHistoryWithoutCoordinator(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(10)
		require.NoError(w, w.member("g").commit(4))
		w.Stop(0)
		w.Start(0)
		time.Sleep(2 * sampleEvery)
		w.requireIdle()
		require.Equal(w, []int64{6, 6, 6, 6}, w.lags(0, "g"))
	})
}

func TestPreviewedReset(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		m, admin := w.member("g"), w.admin((w.coordinator("g")+1)%3)
		preview := func(topic string) *logv1.ResetGroupResponse {
			p, err := admin.ResetGroup(w.Context(), &logv1.ResetGroupRequest{
				Name: "g", Topics: []*logv1.TopicPartitions{{Topic: topic}}, To: &logv1.ResetGroupRequest_Latest{Latest: true}, DryRun: true,
			})
			require.NoError(w, err)
			return p
		}
		apply := func(p *logv1.ResetGroupResponse) error {
			_, err := admin.ResetGroup(w.Context(), &logv1.ResetGroupRequest{Name: "g", To: &logv1.ResetGroupRequest_Previewed{Previewed: p}})
			return err
		}
		offset := func() int64 { return w.show(admin, "g").Topics[0].Partitions[0].GetOffset() }
		w.produce(10)
		p := preview("t")
		w.produce(5)
		require.NoError(w, apply(p))
		require.EqualValues(w, 10, offset(), "records that came after the preview are not skipped")

		p = preview("t")
		require.NoError(w, m.commit(12))
		require.ErrorContains(w, apply(p), "has changed since the preview")
		require.ErrorIs(w, apply(&logv1.ResetGroupResponse{}), api.ErrInvalid)
		p = preview("t")
		p.Changes[1].To = 99
		require.ErrorContains(w, apply(p), "beyond the end")
		require.EqualValues(w, 12, offset(), "all or none")

		_, err := w.Client().Create(w.Context(), "u", wpd.LogConfig{})
		require.NoError(w, err)
		p = preview("u")
		require.NoError(w, w.Client().Delete(w.Context(), "u"))
		w.CreateTopic("u", 1)
		require.ErrorContains(w, apply(p), "created again")
	})
}
