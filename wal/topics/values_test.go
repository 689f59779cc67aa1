package topics_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

const never = "9223372036854775807"

// with returns c after a client has set each NAME=VALUE, or reset each NAME.
func with(t *testing.T, c topics.Config, changes string) topics.Config {
	t.Helper()
	v := topics.ValuesOf(c)
	for change := range strings.FieldsSeq(changes) {
		if name, value, ok := strings.Cut(change, "="); ok {
			require.NoError(t, v.Set(name, value))
		} else {
			require.NoError(t, v.Reset(name))
		}
	}
	v.Store(&c)
	return c
}

func configOf(t *testing.T, settings string) topics.Config {
	t.Helper()
	return with(t, topics.Config{}, settings)
}

func TestSetNormalizesAValue(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"retention.ms", " +0100 ", "100"},
		{"retention.ms", "-1", "-1"},
		{"wpd.replication.factor", "064", "64"},
		{"preallocate", "TRUE", "true"},
		{"cleanup.policy", "delete, compact,delete", "delete,compact"},
		{"cleanup.policy", "", ""},
		{"min.cleanable.dirty.ratio", "1.0", "1.0"},
		{"leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"},
	} {
		v := topics.Values{}
		require.NoError(t, v.Set(c.name, c.value))
		require.Equal(t, topics.Values{c.name: c.want}, v)
	}
}

func TestSetRefusesAValue(t *testing.T) {
	for name, values := range map[string][]string{
		"retention":                 {"1"},
		"retention.ms":              {"", "-2", "1s", "9223372036854775808"},
		"max.message.bytes":         {"-1", "2147483648"},
		"wpd.replication.factor":    {"0", "65"},
		"cleanup.policy":            {"Compact", "compact,", "compact,keep"},
		"min.cleanable.dirty.ratio": {"-0.1", "1.1", "NaN", ""},
		"wpd.durability":            {"disk"},
		"wpd.encrypt":               {"yes"},
		"wpd.zone":                  {strings.Repeat("x", topics.SettingsBytesMax+1)},
		"compression.gzip.level":    {"0", "10", "-11"},
	} {
		for _, value := range values {
			v := topics.Values{}
			err := v.Set(name, value)
			require.ErrorIs(t, err, topics.ErrSetting, "%s=%.20s", name, value)
			require.ErrorIs(t, err, api.ErrInvalid)
			require.Empty(t, v)
		}
	}
	require.ErrorIs(t, topics.Values{}.Reset("retention"), topics.ErrSetting)
}

// Tools write back all that DescribeConfigs has told them, and compare.
func TestEachDefaultCanBeSetAndReadsBack(t *testing.T) {
	for _, s := range topics.Settings {
		if s.Default != "" {
			c := configOf(t, s.Name+"="+s.Default)
			require.Equal(t, topics.Values{s.Name: s.Default}, topics.ValuesOf(c))
			require.Equal(t, fragment.EntryBytesDefault, c.MessageBytesMax())
			c.EntryBytesMax = 0
			require.Zero(t, c.LogConfig, s.Name)
		}
	}
}

func TestSettingsBecomeFields(t *testing.T) {
	for settings, want := range map[string]api.LogConfig{
		"retention.ms=1500":           {RetentionAge: 1500 * time.Millisecond},
		"retention.ms=0":              {RetentionAge: time.Microsecond},
		"retention.ms=" + never:       {},
		"retention.bytes=1000":        {RetentionBytes: 1000},
		"retention.bytes=0":           {RetentionBytes: 1},
		"retention.bytes=-5":          {},
		"max.message.bytes=500":       {EntryBytesMax: 500},
		"max.message.bytes=0":         {EntryBytesMax: 1},
		"max.message.bytes=100000000": {EntryBytesMax: fragment.EntryBytesMax},
		"wpd.durability=journal":      {Durability: api.DurabilityJournal},
		"wpd.encrypt=true":            {Encrypt: true},
		"wpd.zone=eu-1":               {Zone: "eu-1"},
	} {
		c := configOf(t, settings)
		require.Equal(t, want, c.LogConfig, settings)
		name, value, _ := strings.Cut(settings, "=")
		require.Equal(t, topics.Values{name: value}, topics.ValuesOf(c))

		reset := with(t, c, name)
		require.Equal(t, api.LogConfig{Encrypt: want.Encrypt}, reset.LogConfig, "only encryption outlasts a reset")
	}
}

func TestTextIsStoredOnlyWhereNoFieldTellsIt(t *testing.T) {
	c := configOf(t, "retention.ms=1500 retention.bytes=0 segment.ms=5")
	require.Equal(t, map[string]string{"retention.bytes": "0", "segment.ms": "5"}, c.Settings)
}

// The calls on logs change a field, and know nothing of the texts.
func TestFieldOverridesItsText(t *testing.T) {
	c := configOf(t, "retention.ms=0 retention.bytes=0")
	c.RetentionAge = time.Second
	c.RetentionBytes = 0
	require.Equal(t, topics.Values{"retention.ms": "1000"}, topics.ValuesOf(c))
}

func TestStoreKeepsWhatKafkaCannotSay(t *testing.T) {
	fields := api.LogConfig{Dedicated: true, ContentType: "text/plain", RetentionAge: 1500 * time.Microsecond}
	require.Equal(t, fields, with(t, topics.Config{LogConfig: fields}, "segment.ms=5").LogConfig)
}

// The settings depend on each other through the policy. After any series of changes, each reads as it was last set.
func TestRandomChangesReadBack(t *testing.T) {
	choices := map[string][]string{
		"cleanup.policy":            {"", "delete", "compact", "compact,delete"},
		"retention.ms":              {"-1", "0", "5000", never},
		"retention.bytes":           {"-1", "0", "5000"},
		"delete.retention.ms":       {"0", "5000", "86400000", never},
		"min.compaction.lag.ms":     {"0", "5000"},
		"max.compaction.lag.ms":     {"1", "5000", never},
		"min.cleanable.dirty.ratio": {"0", "0.0", "0.5", "1"},
		"max.message.bytes":         {"0", "1048576", "100000000"},
	}
	names := slices.Sorted(maps.Keys(choices))
	rnd := rand.New(rand.NewPCG(1, 2))
	var c topics.Config
	want := topics.Values{}
	for step := range 2000 {
		name := names[rnd.IntN(len(names))]
		change := name
		delete(want, name)
		if i := rnd.IntN(len(choices[name]) + 1); i < len(choices[name]) {
			want[name] = choices[name][i]
			change += "=" + want[name]
		}
		c = with(t, c, change)
		require.Equal(t, want, topics.ValuesOf(c), "step %d: %s", step, change)

		var atOnce topics.Config
		want.Store(&atOnce)
		require.Equal(t, atOnce.MessageBytesMax(), c.MessageBytesMax(), "step %d", step)
		atOnce.EntryBytesMax = c.EntryBytesMax // 0 and the default mean the same
		require.Equal(t, atOnce.LogConfig, c.LogConfig, "step %d: the fields depend on the order of changes", step)
	}
}

func TestMessageBytesMax(t *testing.T) {
	require.Equal(t, 500, configOf(t, "max.message.bytes=500").MessageBytesMax())

	c := configOf(t, "max.message.bytes=16000000")
	require.Equal(t, 16_000_000, c.MessageBytesMax(), "more than the field holds")
	require.Empty(t, topics.ValuesOf(c).Warning())
	c.EntryBytesMax = 500
	require.Equal(t, 500, c.MessageBytesMax())

	require.Contains(t, topics.Values{topics.MessageBytes: "16000001"}.Warning(), "more than 16000000 bytes")
}

func TestTimestampLimits(t *testing.T) {
	const before, after, both = " message.timestamp.before.max.ms=", " message.timestamp.after.max.ms=", " message.timestamp.difference.max.ms="
	for settings, want := range map[string][2]int64{
		"":                          {-1, -1},
		before + "0":                {0, -1},
		after + "7":                 {-1, 7},
		both + "5":                  {5, 5},
		both + "5" + after + "7":    {5, 7},
		both + "5" + before + never: {5, 5},
		both + never:                {-1, -1},
	} {
		var got [2]int64
		got[0], got[1] = configOf(t, settings).TimestampLimits()
		require.Equal(t, want, got, settings)
	}
}

func TestCheckChange(t *testing.T) {
	const (
		crossedLags   = "min.compaction.lag.ms=6 max.compaction.lag.ms=5"
		tooManyCopies = "wpd.durability=journal min.insync.replicas=3"
	)
	for _, c := range []struct {
		before, change string
		refused        bool
	}{
		{"", "min.compaction.lag.ms=5", false},
		{"", "min.compaction.lag.ms=5 max.compaction.lag.ms=5", false},
		{"", crossedLags, true},
		{"cleanup.policy=compact", crossedLags, true},
		{"", "min.insync.replicas=3", false},
		{"", "wpd.durability=journal min.insync.replicas=2", false},
		{"", tooManyCopies, true},
		{crossedLags, "retention.ms=1", false},
		{crossedLags, tooManyCopies, true},
	} {
		before := configOf(t, c.before)
		err := topics.CheckChange(before, with(t, before, c.change))
		if c.refused {
			require.ErrorIs(t, err, topics.ErrSetting, "%+v", c)
		} else {
			require.NoError(t, err, "%+v", c)
		}
	}
}
