package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

func TestAMonitorSeesGroupsAndChangesNothing(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx, member := w.Context(), w.member("billing")
		w.settle(member)
		require.NoError(w, member.commit(0))
		var err error
		_, w.Token, err = w.Client().CreateToken(ctx, "monitor", wpd.TokenConfig{Allow: []string{"describe:*"}})
		require.NoError(w, err)
		monitor, admin := member.at(0), w.admin(0)

		require.Equal(w, []string{"billing"}, w.listed())
		require.Zero(w, kafkatest.Ask[*kmsg.FindCoordinatorResponse](monitor.Conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "billing"}).ErrorCode)
		require.Len(w, monitor.describe().Members, 1)
		require.Equal(w, map[string]int64{"t/0": 0}, monitor.committed())
		require.Zero(w, monitor.Offset("t", 0, -1).ErrorCode)
		require.Len(w, w.show(admin, "billing").GetTopics(), 1)

		_, syncErr := monitor.sync()
		for i, err := range []error{monitor.tryJoin(monitor.joinRequest()), syncErr, monitor.heartbeat(), monitor.commit(9), monitor.delete()} {
			require.ErrorIs(w, err, kerr.GroupAuthorizationFailed, i)
		}
		require.Equal(w, kerr.TopicAuthorizationFailed.Code, monitor.Fetch("t", 0, 0).ErrorCode)
		_, err = admin.ResetGroup(ctx, &logv1.ResetGroupRequest{Name: "billing"})
		require.ErrorContains(w, err, "lacks the permission group on")
		_, err = admin.DeleteGroup(ctx, &logv1.DeleteGroupRequest{Name: "billing"})
		require.ErrorContains(w, err, "lacks the permission group on")
	}, testcluster.WithSecurity())
}
