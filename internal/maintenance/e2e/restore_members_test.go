package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

func TestRestoreRemovesMembersThatReadTheDeletedTopic(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.CreateTopic("t", 2)
		w.append("t~0", 1)
		w.backUp(0)
		conn := w.Conn(0)
		defer conn.Close()
		kafkatest.Ask[kmsg.Response](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
		beat := &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "g", MemberID: "a", RebalanceTimeoutMillis: 60_000,
			SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
		heartbeat := func() error {
			resp := kafkatest.Ask[*kmsg.ConsumerGroupHeartbeatResponse](conn, beat)
			beat.MemberEpoch = resp.MemberEpoch
			return kerr.ErrorForCode(resp.ErrorCode)
		}
		require.NoError(w, heartbeat())

		require.NotContains(w, fmt.Sprint(w.restore(restore.Config{Name: "t", As: "u"}).Notes), "outside groups")
		require.NoError(w, heartbeat())

		require.NoError(w, w.admin.DeleteTopic(w.Context(), "t", 0))
		require.Contains(w, fmt.Sprint(w.restore(restore.Config{Name: "t"}).Notes), "outside groups")
		require.Equal(w, kerr.UnknownMemberID, heartbeat())
	})
}
