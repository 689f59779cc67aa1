package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
)

func (w *world) dial(c client.Config) client.Groups {
	a, err := client.DialAdmin(w.Context(), c)
	require.NoError(w, err)
	w.Cleanup(func() { require.NoError(w, a.Close()) })
	return a.Groups()
}

// admin talks to one node, with the cluster's current Token.
func (w *world) admin(i int) client.Groups {
	c := client.Config{Addrs: []string{w.Node(i).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial, Token: w.Token}
	if w.TLS != nil {
		c.TLS = func() *tls.Config { return w.TLS.Clone() }
	}
	return w.dial(c)
}

func (w *world) show(admin client.Groups, name string) *logv1.Group {
	w.Helper()
	answer, err := admin.GetGroup(w.Context(), &logv1.GetGroupRequest{Name: name})
	require.NoError(w, err)
	return answer.Group
}

func progress(g *logv1.Group) (rows []string) {
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			if p.Offset != nil {
				rows = append(rows, fmt.Sprintf("%s/%d at %d lag %d", t.Name, p.Partition, *p.Offset, p.Lag))
			}
		}
	}
	return rows
}

func lags(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	families, err := registry.Gather()
	require.NoError(t, err)
	all := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "wpd_group_lag_records" {
				all[m.GetLabel()[0].GetValue()+" "+m.GetLabel()[1].GetValue()] = m.GetGauge().GetValue()
			}
		}
	}
	return all
}

func TestAdminAtAnotherNode(t *testing.T) {
	registries := map[string]*prometheus.Registry{}
	inWorld(t, 3, func(c *node.Config) {
		registries[c.Name] = prometheus.NewRegistry()
		c.Registerer = registries[c.Name]
	}, func(w *world) {
		ctx := w.Context()
		w.produce(4)
		time.Sleep(2 * time.Second)
		between := time.Now().Add(-time.Second)
		w.produce(6)
		a, b := w.member("g"), w.member("g")
		w.settle(a, b)
		require.NoError(w, a.commit(3))
		at := w.coordinator("g")
		admin := w.admin((at + 1) % 3)

		g := w.show(admin, "g")
		require.Equal(w, []string{"t/0 at 3 lag 7"}, progress(g))
		require.Equal(w, []any{"Stable", w.Node(at).Name, b.id}, []any{g.State, g.Coordinator, g.Members[g.Topics[0].Partitions[1].GetMember()].Id})
		require.Equal(w, map[string]float64{"g t": 7}, lags(w.T, registries[w.Node(at).Name]))
		require.Empty(w, lags(w.T, registries[w.Node((at+1)%3).Name]))

		earliest := &logv1.ResetGroupRequest{Name: "g", To: &logv1.ResetGroupRequest_Earliest{Earliest: true}}
		_, err := admin.ResetGroup(ctx, earliest)
		require.ErrorIs(w, err, api.ErrForbidden)
		_, err = admin.DeleteGroup(ctx, &logv1.DeleteGroupRequest{Name: "g"})
		require.ErrorIs(w, err, api.ErrForbidden)
		a.leave()
		b.leave()
		_, err = admin.ResetGroup(ctx, &logv1.ResetGroupRequest{Name: "g", To: &logv1.ResetGroupRequest_Offset{Offset: 5}})
		require.ErrorContains(w, err, `partition 1 of topic "t"`)
		require.Equal(w, map[string]int64{"t/0": 3}, a.committed(), "all or none")
		_, err = admin.ResetGroup(ctx, &logv1.ResetGroupRequest{Name: "g", To: &logv1.ResetGroupRequest_TimeMicros{TimeMicros: between.UnixMicro()}})
		require.NoError(w, err)
		require.Equal(w, map[string]int64{"t/0": 4, "t/1": 0}, a.committed())

		log, err := w.Client().Log(ctx, "t~0")
		require.NoError(w, err)
		require.NoError(w, log.Trim(ctx, 7), "a group holds nothing back")
		require.EqualValues(w, 1, w.show(admin, "g").Topics[0].Trimmed)

		w.Kill(at) // a list waits for the take-over, or says what it lacks
		w.Await("a whole list", func() bool {
			page, err := admin.ListGroups(ctx, &logv1.ListGroupsRequest{})
			require.True(w, err != nil || len(page.Groups)+len(page.Unavailable) == 1)
			return len(page.GetGroups()) == 1
		})
		_, err = admin.ResetGroup(ctx, earliest)
		require.NoError(w, err)
		require.Equal(w, []string{"t/0 at 6 lag 4", "t/1 at 0 lag 0"}, progress(w.show(admin, "g")))
	})
}

func TestATokenHasOnlyItsOwnGroups(t *testing.T) {
	audit, registry := filepath.Join(t.TempDir(), "audit.log"), prometheus.NewRegistry()
	inWorld(t, 1, func(c *node.Config) { c.Auth.AuditLog, c.Registerer = audit, registry }, func(w *world) {
		ctx := w.Context()
		w.CreateTopic("secret", 1)
		theirs, shared := w.member("theirs"), w.member("shop-shared")
		w.settle(theirs)
		require.NoError(w, errors.Join(theirs.commit(0), shared.commit(0), shared.send(shared.commitRequest("secret", "", 0))))
		require.Contains(w, lags(w.T, registry), w.show(w.admin(0), "theirs").MetricsLabel+" @1")
		require.NotRegexp(w, "theirs|secret", fmt.Sprint(lags(w.T, registry)))

		var err error
		_, w.Token, err = w.Client().CreateToken(ctx, "shop", wpd.TokenConfig{Allow: []string{"group:shop-*", "read:t", "admin:theirs"}})
		require.NoError(w, err)
		mine, intruder, admin := w.member("shop-a"), theirs.at(0), w.admin(0)
		w.settle(mine)
		require.NoError(w, mine.commit(0))
		require.Equal(w, kerr.TopicAuthorizationFailed, mine.send(mine.commitRequest("secret", "", 0)))
		require.ElementsMatch(w, []string{"shop-a", "shop-shared"}, w.listed())
		require.Equal(w, map[string]int64{"t/0": 0}, shared.at(0).committed())

		_, syncErr := intruder.sync()
		for i, err := range []error{
			intruder.tryJoin(intruder.joinRequest()), syncErr, intruder.heartbeat(), intruder.commit(9), intruder.delete(), kerr.ErrorForCode(intruder.describe().ErrorCode),
			kerr.ErrorForCode(kafkatest.Ask[*kmsg.FindCoordinatorResponse](intruder.Conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "theirs"}).ErrorCode),
			kerr.ErrorForCode(kafkatest.Ask[*kmsg.LeaveGroupResponse](intruder.Conn, &kmsg.LeaveGroupRequest{Group: "theirs", MemberID: theirs.id}).ErrorCode),
			kerr.ErrorForCode(kafkatest.Ask[*kmsg.OffsetFetchResponse](intruder.Conn, &kmsg.OffsetFetchRequest{Version: 7, Group: "theirs"}).ErrorCode),
			kerr.ErrorForCode(kafkatest.Ask[*kmsg.OffsetDeleteResponse](intruder.Conn, &kmsg.OffsetDeleteRequest{Group: "theirs"}).ErrorCode),
		} {
			require.Equal(w, kerr.GroupAuthorizationFailed, err, i)
		}
		require.NoError(w, theirs.heartbeat())

		page, err := admin.ListGroups(ctx, &logv1.ListGroupsRequest{})
		require.NoError(w, err)
		require.Len(w, page.Groups, 2)
		require.NotRegexp(w, "theirs|secret", fmt.Sprint(page, w.show(admin, "shop-shared")))
		reset := &logv1.ResetGroupRequest{Name: "shop-shared", To: &logv1.ResetGroupRequest_Latest{Latest: true}}
		_, err = admin.ResetGroup(ctx, reset)
		require.ErrorIs(w, err, api.ErrNotAllowed)
		require.NotContains(w, err.Error(), "secret")
		reset.Topics = []*logv1.TopicPartitions{{Topic: "secret"}}
		_, err = admin.ResetGroup(ctx, reset)
		require.ErrorIs(w, err, api.ErrNotAllowed)
		reset.Topics[0].Topic = "t"
		_, err = admin.ResetGroup(ctx, reset)
		require.NoError(w, errors.Join(err, shared.at(0).delete()))

		waiting := w.member("shop-a")
		waiting.beginJoin()
		require.NoError(w, w.Client().RevokeToken(ctx, "shop"))
		if resp, err := waiting.Receive(); err == nil {
			require.NotZero(w, resp.(*kmsg.JoinGroupResponse).ErrorCode)
		}
		lines, err := os.ReadFile(audit)
		require.NoError(w, err)
		for _, want := range []string{`JoinGroup.*theirs`, `ResetGroup.*shop-shared.*latest`, `DeleteGroups.*shop-shared`} {
			require.Regexp(w, want, string(lines))
		}
	}, testcluster.WithSecurity())
}
