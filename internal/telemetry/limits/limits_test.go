package limits_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
)

// scrape returns the ratios by limit.
func scrape(t *testing.T, r *prometheus.Registry) map[string]float64 {
	families, err := r.Gather()
	require.NoError(t, err)
	require.Len(t, families, 1)
	require.Equal(t, "wpd_limit_used_ratio", families[0].GetName())
	ratios := map[string]float64{}
	for _, m := range families[0].GetMetric() {
		ratios[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
	}
	return ratios
}

func TestComponentsShareTheMetric(t *testing.T) {
	r := prometheus.NewPedanticRegistry()
	used := 0.25
	first := limits.Gauge("first", func() float64 { return used })
	r.MustRegister(first, limits.Gauge("second", func() float64 { return 1 }))
	require.Equal(t, map[string]float64{"first": 0.25, "second": 1}, scrape(t, r))
	used = 0.5
	require.Equal(t, map[string]float64{"first": 0.5, "second": 1}, scrape(t, r))

	require.Error(t, r.Register(limits.Gauge("first", func() float64 { return 0 })), "a name is used once")
	require.True(t, r.Unregister(first))
	require.Equal(t, map[string]float64{"second": 1}, scrape(t, r))
}

func TestLimitsOfTheMetadata(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) fsm.Result {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
		return r
	}
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(limits.OfMetadata(func(f func(*fsm.State)) { f(s) })...)
	require.Equal(t, map[string]float64{"attachments": 0, "tokens": 0, "log_holds": 0, "topic_partitions": 0, "trash": 0, "token_trash": 0}, scrape(t, r))

	apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	apply(fsm.NewCreateTopic("events", fsm.LogConfig{EntryBytesMax: 1, Topic: fragment.Topic{Partitions: 512}}, 1, ""))
	held := apply(fsm.NewCreateLog("held", fsm.LogConfig{EntryBytesMax: 1}, 1)).Log
	for i := range 64 {
		apply(fsm.NewSetHold(held.ID, fmt.Sprint("hold", i), 0))
	}
	apply(fsm.NewSetHold(1, "other", 0))
	for _, name := range []string{"a", "b", "c"} {
		apply(fsm.NewCreateToken(fsm.Token{Name: name}))
	}
	apply(fsm.NewRevokeToken("b"))
	apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: fsm.FeatureLevel}))
	apply(fsm.NewGrantChain("n1-a", 1, fsm.Grant{Window: 8}))
	apply(fsm.NewAttach(held.ID, 1, 1, 0, false))
	require.Equal(t, map[string]float64{"attachments": 1.0 / fsm.AttachmentMax, "tokens": 0.0002, "log_holds": 0.25, "topic_partitions": 0.5, "trash": 0, "token_trash": 0}, scrape(t, r))
}

func TestOfTheTrash(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) fsm.Result {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
		return r
	}
	apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	apply(fsm.NewSetTrashWindow(1))
	for _, owner := range []string{"a", "b", "a"} {
		c := fsm.NewDeleteLog(apply(fsm.NewCreateLog("log", fsm.LogConfig{EntryBytesMax: 1000}, 1)).Log.ID)
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{Owner: owner})
		apply(c)
	}
	r := prometheus.NewRegistry()
	r.MustRegister(limits.OfMetadata(func(f func(*fsm.State)) { f(s) })...)
	used := scrape(t, r)
	require.Equal(t, 3.0/fsm.TrashItemsMax, used["trash"])
	require.Equal(t, 2.0/fsm.TrashOwnerItemsMax, used["token_trash"])
}

func TestLargestLogFollowsChanges(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
	}
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(limits.OfMetadata(func(f func(*fsm.State)) { f(s) })...)
	apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	for log := range fragment.LogID(3) {
		apply(fsm.NewCreateLog(fmt.Sprint("log", log), fsm.LogConfig{EntryBytesMax: 1}, 1))
		for i := range log {
			apply(fsm.NewSetHold(log+1, fmt.Sprint("hold", i), 0))
		}
	}
	require.Equal(t, 1.0/fsm.PartitionsMax, scrape(t, r)["topic_partitions"])
	require.Equal(t, 2.0/fsm.HoldsMax, scrape(t, r)["log_holds"])
	apply(fsm.NewReleaseHold(3, "hold0"))
	apply(fsm.NewReleaseHold(3, "hold1"))
	require.Equal(t, 1.0/fsm.HoldsMax, scrape(t, r)["log_holds"])
	apply(fsm.NewReleaseHold(2, "hold0"))
	require.Zero(t, scrape(t, r)["log_holds"])
}
