package catalog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

func setting(name, value string) func(*topics.Config) error {
	return func(c *topics.Config) error {
		c.Settings[name] = value
		return nil
	}
}

func TestCreate(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	topic := n.create("shop..orders", 2, fullConfig())
	require.Equal(t, "shop..orders", topic.Name)
	require.Equal(t, "shop/orders", topic.Log)
	require.Equal(t, []string{"shop/orders~0", "shop/orders~1"}, logNames(topic))
	n.requireAlike(topic, fullConfig())
	require.Equal(t, 1, w.keys.created)
	require.Equal(t, topic, w.node("n2").describe("shop..orders"))

	require.Equal(t, []string{"single"}, logNames(n.create("single", 1, topics.Config{})))
	require.Len(t, n.create("largest", topics.PartitionsMax, topics.Config{}).Partitions, topics.PartitionsMax)
}

func TestCreateRefusals(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	n.create("taken", 2, topics.Config{})
	for name, c := range map[string]struct {
		topic      string
		partitions int
		config     topics.Config
		want       error
	}{
		"exists":              {"taken", 1, topics.Config{}, api.ErrExists},
		"exists, encrypted":   {"taken", 1, fullConfig(), api.ErrExists},
		"bad name":            {"a b", 1, topics.Config{}, topics.ErrName},
		"reserved name":       {"__consumer_offsets", 1, topics.Config{}, topics.ErrName},
		"no partitions":       {"t", 0, topics.Config{}, topics.ErrPartitions},
		"too many partitions": {"t", topics.PartitionsMax + 1, topics.Config{}, topics.ErrPartitions},
		"bad content type":    {"t", 1, topics.Config{LogConfig: api.LogConfig{ContentType: "json"}}, api.ErrInvalid},
		"unprintable setting": {"t", 1, topics.Config{Settings: map[string]string{"segment.ms": "\n"}}, api.ErrInvalid},
		"settings at odds": {
			"t", 1, topics.Config{Settings: map[string]string{"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"}}, topics.ErrSetting,
		},
	} {
		for _, mode := range []bool{checkOnly, forReal} {
			_, err := n.Create(t.Context(), c.topic, c.partitions, c.config, mode)
			require.ErrorIs(t, err, c.want, "%s, checkOnly=%t", name, mode)
		}
	}
	require.Equal(t, []string{"taken"}, n.listed())
	require.Zero(t, w.keys.created)
}

func TestNewPartitionsAreLikeTheOldOnes(t *testing.T) {
	for before, want := range map[int][]string{1: {"t", "t~1", "t~2"}, 2: {"t~0", "t~1", "t~2"}} {
		w, n := newWorld(t, fsm.FeatureLevel)
		lagging := w.node("n2")
		old := n.create("t", before, fullConfig())
		grown, err := lagging.Grow(t.Context(), "t", 3, forReal)
		require.NoError(t, err)
		require.Equal(t, want, logNames(grown))
		require.Equal(t, old.ID, grown.ID)
		require.Equal(t, old.Partitions, grown.Partitions[:before])
		require.Greater(t, grown.Version, old.Version)
		lagging.requireAlike(grown, fullConfig())
		require.Equal(t, grown, n.describe("t"))
	}
}

func TestGrowRefusals(t *testing.T) {
	_, n := newWorld(t, fsm.FeatureLevel)
	topic := n.create("t", 2, topics.Config{})
	expiring := fsm.LogConfig{EntryBytesMax: 1, Attributes: streams.Attributes{ContentType: "text/plain", TTL: new(int64(60))}.String()}
	n.must(fsm.NewCreateLog("expiring", expiring, 1))
	for _, mode := range []bool{checkOnly, forReal} {
		for _, partitions := range []int{1, 2, topics.PartitionsMax + 1} {
			_, err := n.Grow(t.Context(), "t", partitions, mode)
			require.ErrorIs(t, err, topics.ErrPartitions, "to %d", partitions)
		}
		_, err := n.Grow(t.Context(), "expiring", 2, mode)
		require.ErrorContains(t, err, "cannot expire alone")
		_, err = n.Grow(t.Context(), "missing", 2, mode)
		require.ErrorIs(t, err, api.ErrNotFound)
	}
	require.Equal(t, topic, n.describe("t"))
}

func TestConfigureKeepsWhatItDoesNotChange(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	old := n.create("t", 2, fullConfig())
	lagging := w.node("n2")
	_, err := n.Configure(t.Context(), "t", setting("flush.ms", "7"), forReal)
	require.NoError(t, err)
	topic, err := lagging.Configure(t.Context(), "t", func(c *topics.Config) error {
		c.RetentionBytes = 2000
		delete(c.Settings, "segment.ms")
		return nil
	}, forReal)
	require.NoError(t, err)

	want := fullConfig()
	want.RetentionBytes = 2000
	want.Settings = map[string]string{topics.TimestampType: topics.LogAppendTime, "flush.ms": "7"}
	lagging.requireAlike(topic, want)
	require.Equal(t, old.Partitions, topic.Partitions)
	require.Equal(t, fullConfig(), old.Config, "callers share a topic, so it never changes")
}

func TestConfigureRefusals(t *testing.T) {
	_, n := newWorld(t, fsm.FeatureLevel)
	n.create("t", 2, fullConfig())
	own := errors.New("the caller's error")
	for name, c := range map[string]struct {
		change func(*topics.Config) error
		want   error
	}{
		"the change fails": {func(c *topics.Config) error { clear(c.Settings); return own }, own},
		"content type":     {func(c *topics.Config) error { c.ContentType = "text/plain"; return nil }, api.ErrInvalid},
		"encryption":       {func(c *topics.Config) error { c.Encrypt = false; return nil }, api.ErrInvalid},
		"settings at odds": {func(c *topics.Config) error {
			c.Settings = map[string]string{"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"}
			return nil
		}, topics.ErrSetting},
	} {
		_, err := n.Configure(t.Context(), "t", c.change, forReal)
		require.ErrorIs(t, err, c.want, name)
		n.requireAlike(n.describe("t"), fullConfig())
	}
}

func TestConfigureDoesNotUndoAConcurrentChange(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	n.create("t", 2, topics.Config{})
	_, err := n.Configure(t.Context(), "t", func(c *topics.Config) error {
		c.RetentionBytes = 1
		_, err := w.node("n2").Configure(t.Context(), "t", setting("flush.ms", "7"), forReal)
		return err
	}, forReal)
	require.ErrorAs(t, err, new(*api.StaleError))
	n.requireAlike(n.describe("t"), topics.Config{Settings: map[string]string{"flush.ms": "7"}})
}

func TestCheckOnlyShowsTheResultAndStoresNothing(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	old := n.create("t", 2, topics.Config{})
	commands := len(w.committed)

	created, err := n.Create(t.Context(), "new", 3, fullConfig(), checkOnly)
	require.NoError(t, err)
	require.Len(t, created.Partitions, 3)
	require.Equal(t, fullConfig(), created.Config)

	grown, err := n.Grow(t.Context(), "t", 3, checkOnly)
	require.NoError(t, err)
	require.Equal(t, old.ID, grown.ID)
	require.Equal(t, []string{"t~0", "t~1", ""}, logNames(grown))

	configured, err := n.Configure(t.Context(), "t", setting("flush.ms", "7"), checkOnly)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"flush.ms": "7"}, configured.Config.Settings)

	require.Len(t, w.committed, commands)
	require.Zero(t, w.keys.created)
	n.requireAlike(n.describe("t"), topics.Config{})
}

func TestUnusualSettingsAreStored(t *testing.T) {
	many := make(map[string]string) // they fit only under short keys
	for _, s := range topics.Settings {
		if s.Name != topics.CleanupPolicy && s.Name != topics.PausedUntil {
			many[s.Name] = "1"
		}
	}
	for name, settings := range map[string]map[string]string{"many": many, "empty policy": {topics.CleanupPolicy: ""}, "paused": {topics.PausedUntil: "2031-01-02T03:04:05Z"}} {
		_, n := newWorld(t, fsm.FeatureLevel)
		config := topics.Config{Settings: settings}
		n.requireAlike(n.create("t", 2, config), config)

		_, err := n.Configure(t.Context(), "t", setting("flush.ms", strings.Repeat("1", topics.SettingsBytesMax)), forReal)
		require.ErrorAs(t, err, new(*api.LimitError), name)
	}
}

func TestDropDeletesAllPartitionsOrNone(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	topic := n.create("t", 2, topics.Config{})
	n.create("other", 1, topics.Config{})
	n.must(fsm.NewSetHold(topic.Partitions[1].Log, "audit", 1))
	_, err := n.Drop(t.Context(), "t")
	require.ErrorAs(t, err, new(*api.HeldError))
	require.Equal(t, topic, n.describe("t"))

	n.must(fsm.NewReleaseHold(topic.Partitions[1].Log, "audit"))
	logs, err := n.Drop(t.Context(), "t")
	require.NoError(t, err)
	var deleted []topics.Partition
	for _, l := range logs {
		deleted = append(deleted, topics.Partition{Log: l.ID, Name: l.Name})
	}
	require.Equal(t, topic.Partitions, deleted)
	require.Equal(t, []string{"other"}, n.listed())
	_, err = n.Drop(t.Context(), "t")
	require.ErrorIs(t, err, api.ErrNotFound)

	n.create("t", 1, topics.Config{})
	lagging := w.node("n2")
	_, err = n.Drop(t.Context(), "t")
	require.NoError(t, err)
	n.create("t", 3, topics.Config{})
	logs, err = lagging.Drop(t.Context(), "t")
	require.NoError(t, err)
	require.Len(t, logs, 3, "the name means the newest topic")
}

func TestForkHasTheConfigurationOfItsSource(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	source := n.create("t", 2, fullConfig())
	var points []*fsmpb.ForkLog
	for _, p := range source.Partitions {
		points = append(points, fsm.NewForkLog(nil, p.Log, 1, 0).GetForkLog())
	}
	fork, err := n.CommitFork(t.Context(), source, "fork", points)
	require.NoError(t, err)
	require.Equal(t, []string{"fork~0", "fork~1"}, logNames(fork))
	n.requireAlike(fork, fullConfig())
	require.Equal(t, 2, w.keys.created, "a fork has its own key")
	require.Equal(t, "t", fork.Origin.Name)
	require.Equal(t, fragment.Ancestor{}, source.Origin)

	_, err = n.CommitFork(t.Context(), source, "fork", points)
	require.ErrorIs(t, err, api.ErrExists)
	_, err = n.Configure(t.Context(), "t", setting("flush.ms", "7"), forReal)
	require.NoError(t, err)
	_, err = n.CommitFork(t.Context(), source, "late", points)
	require.ErrorIs(t, err, api.ErrUnavailable, "the source has changed since the fork points were chosen")
}
