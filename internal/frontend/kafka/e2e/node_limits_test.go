package e2e

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/internal/security/auth"
)

func TestSearchByTimeWaitsForTheReadQuota(t *testing.T) {
	cores := make([]readquota.Core, readquota.Cores())
	for i := range cores {
		cores[i] = auth.From(t.Context()).ReadQuota().Core()
		require.NoError(t, cores[i].Take(t.Context()))
	}
	// Fake time stands still while a search waits, so the quota is given back from outside the bubble.
	var waited atomic.Bool
	var outside sync.WaitGroup
	defer outside.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	outside.Go(func() {
		for readquota.Waiting() == 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		waited.Store(true)
		for i := range cores {
			cores[i].Release()
		}
	})
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, batchOf("a"))
		require.Equal(t, []string{"a"}, valuesOf(t, conn.Fetch("t", 0, 0)))
		require.EqualValues(t, 1, conn.Offset("t", 0, -1).Offset)
		require.False(t, waited.Load())

		found := conn.Offset("t", 0, 0)
		require.Zero(t, found.ErrorCode)
		require.Zero(t, found.Offset)
		require.True(t, waited.Load())
	})
}

func TestFullMemoryRefusesOnlyNewProducersAndGroups(t *testing.T) {
	var inUse atomic.Int64
	memlimit.Set(&memlimit.Limit{Total: 512 << 20, InUseMax: 324 << 20, InUse: inUse.Load})
	defer memlimit.Set(nil)
	onOneNode(t, 2, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		commit := func(group string, offset int64) error {
			kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: group})
			req := groupMember{generation: -1}.commit(offset)
			req.Group = group
			return commitError(conn, req)
		}
		join := func(group string) error {
			req := &kmsg.JoinGroupRequest{
				Version: 5, Group: group, SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000,
				ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
			}
			return kerr.ErrorForCode(kafkatest.Ask[*kmsg.JoinGroupResponse](conn, req).ErrorCode)
		}
		produce(t, conn, 0, sequenced(0, "a"))
		require.NoError(t, commit("old", 0))

		inUse.Store(400 << 20)
		require.True(t, c.Node(0).Kill())
		require.NoError(t, c.Node(0).Start(t.Context()))
		c.AwaitBrokers()
		conn = c.Conn(0)
		produce(t, conn, 0, sequenced(1, "b"))
		produce(t, conn, 1, batchOf("without a producer"))
		_, err := conn.Produce("t", 1, sequenced(0, "c"))
		require.ErrorIs(t, err, kerr.NotEnoughReplicas)
		require.NoError(t, commit("old", 1))
		require.ErrorIs(t, join("old"), kerr.MemberIDRequired)
		require.ErrorIs(t, commit("new", 1), kerr.CoordinatorNotAvailable)
		require.ErrorIs(t, join("new"), kerr.CoordinatorNotAvailable)

		inUse.Store(0)
		produce(t, conn, 1, sequenced(0, "c"))
		require.NoError(t, commit("new", 1))
	})
}
