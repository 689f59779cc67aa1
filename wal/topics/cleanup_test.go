package topics_test

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

var (
	cleanerSettings = map[string]string{
		"cleanup.policy": "compact", "delete.retention.ms": "0", "min.compaction.lag.ms": "1000", "max.compaction.lag.ms": "60000",
		"min.cleanable.dirty.ratio": "0.0", "retention.ms": "5000",
	}
	cleanerFields = api.Compaction{Enabled: true, TombstoneAge: api.TombstoneAgeMin, MinLag: time.Second, MaxLag: time.Minute, DirtyRatio: api.DirtyRatioMin}
)

func TestPolicyDecidesWhichSettingsApply(t *testing.T) {
	for policy, want := range map[string]struct{ compacts, deletes bool }{
		"cleanup.policy":                {deletes: true},
		"cleanup.policy=delete":         {deletes: true},
		"cleanup.policy=compact":        {compacts: true},
		"cleanup.policy=delete,compact": {compacts: true, deletes: true},
		"cleanup.policy=":               {},
	} {
		var c topics.Config
		topics.Values(cleanerSettings).Store(&c)
		c = with(t, c, policy)
		require.Equal(t, want.compacts, c.Compacts(), policy)
		require.Equal(t, want.deletes, c.Deletes(), policy)
		require.Equal(t, !want.compacts && !want.deletes, c.NoCleanup(), policy)

		var fields api.LogConfig
		if want.compacts {
			fields.Compaction = cleanerFields
		}
		if want.deletes {
			fields.RetentionAge = 5 * time.Second
		}
		require.Equal(t, fields, c.LogConfig, policy)
	}
}

func TestPolicyDescribesTheFieldsOfALog(t *testing.T) {
	on := api.Compaction{Enabled: true}
	for fields, want := range map[api.LogConfig]string{
		{}:                                  "",
		{RetentionAge: 1}:                   "",
		{Compaction: on}:                    "compact",
		{Compaction: on, RetentionAge: 1}:   "compact,delete",
		{Compaction: on, RetentionBytes: 1}: "compact,delete",
	} {
		c := topics.Config{LogConfig: fields}
		require.Equal(t, want, c.Policy())
		require.Equal(t, fields, with(t, c, "segment.ms=5").LogConfig)
	}
}

// Before cleaning existed, the policy compact promised to keep everything.
func TestOlderPolicyStartsNoCleaning(t *testing.T) {
	var c topics.Config
	topics.Values(cleanerSettings).Store(&c)
	older := c.WithoutCleaning()
	require.Zero(t, older.LogConfig)
	require.Equal(t, cleanerSettings, older.Settings)
	require.True(t, older.Compacts())

	for _, change := range []string{"", "cleanup.policy=compact", "cleanup.policy=compact,delete"} {
		require.Zero(t, with(t, older, change).Compaction, change)
	}
	anew := with(t, with(t, older, "cleanup.policy=delete"), "cleanup.policy=compact")
	require.Equal(t, cleanerFields, anew.Compaction)
}

func TestWithoutCleaningKeepsWhatAFieldTurnedOn(t *testing.T) {
	c := with(t, topics.Config{LogConfig: api.LogConfig{Compaction: cleanerFields}}, "segment.ms=5")
	require.Equal(t, cleanerFields, c.WithoutCleaning().Compaction)
}

func TestStartOfCleaningTakesTheTopicsSettings(t *testing.T) {
	c := topics.Config{Settings: cleanerSettings}
	c.SetLogConfig(api.LogConfig{Compaction: api.Compaction{Enabled: true, MaxLag: time.Hour}})
	want := cleanerFields
	want.MaxLag = time.Hour // a field that is given comes first
	require.Equal(t, api.LogConfig{Compaction: want}, c.LogConfig)

	next := api.LogConfig{Compaction: api.Compaction{Enabled: true}}
	c.SetLogConfig(next)
	require.Equal(t, next, c.LogConfig, "while cleaning stays on, a field can be reset")
}

func TestEndOfCleaningStartsNoRetention(t *testing.T) {
	var c topics.Config
	topics.Values(cleanerSettings).Store(&c)
	c.SetLogConfig(api.LogConfig{})
	topics.ValuesOf(c).Store(&c)
	require.Zero(t, c.LogConfig)
	require.False(t, c.Compacts())
}

func TestFieldsThatStandForZeroReadAsZero(t *testing.T) {
	v := topics.ValuesOf(topics.Config{LogConfig: api.LogConfig{Compaction: cleanerFields}})
	require.Equal(t, []string{"0", "0"}, []string{v["min.cleanable.dirty.ratio"], v["delete.retention.ms"]})
}

// A Topic is shared, and so is the map of each copy of its Config.
func TestChangesLeaveTheOriginalAlone(t *testing.T) {
	original := configOf(t, "cleanup.policy=compact retention.ms=5000")
	want := maps.Clone(original.Settings)

	with(t, original, "cleanup.policy=delete segment.ms=5")
	original.WithoutCleaning()
	changed := original
	changed.SetLogConfig(api.LogConfig{})
	require.Equal(t, want, original.Settings)
}
