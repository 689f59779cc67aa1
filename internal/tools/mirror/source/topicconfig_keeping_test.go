package source

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/topics"
)

func TestUnknownValuesDeleteLeast(t *testing.T) {
	readable := map[string]string{
		"cleanup.policy": "compact,delete", "retention.ms": "1", "retention.bytes": "1",
		"delete.retention.ms": "1", "min.compaction.lag.ms": "1", "max.compaction.lag.ms": "1",
	}
	least := map[string]string{"cleanup.policy": "", "retention.ms": "-1", "retention.bytes": "-1", "delete.retention.ms": never, "min.compaction.lag.ms": never}
	for name, want := range least {
		for kind, odd := range map[string][]topicSetting{
			"missing":    nil,
			"hidden":     {{Name: name}},
			"unreadable": {{Name: name, Value: new("7 days")}},
			"too large":  {{Name: name, Value: new("18446744073709551615")}},
		} {
			for other, value := range readable {
				if other != name {
					odd = append(odd, topicSetting{Name: other, Value: &value})
				}
			}
			m := mapConfig(odd)
			assert.Subset(t, m.Values, topics.Values{name: want}, kind)
			assert.Subset(t, m.Effective, topics.Values{name: want}, kind)
			require.Len(t, m.LeftOut, 1, "%s %s", kind, name)
			assert.Equal(t, name, m.LeftOut[0].Name)
			var config topics.Config
			m.Values.Store(&config)
			assert.NoError(t, topics.CheckChange(topics.Config{}, config))
		}
	}
}

func TestStandInsDoNotDescribeTheSource(t *testing.T) {
	assert.True(t, mapConfig(nil).MayCompact())
	assert.False(t, mapConfig([]topicSetting{{Name: "cleanup.policy", Value: new("none")}}).MayCompact())
	assert.Equal(t, 24*time.Hour, mapConfig([]topicSetting{{Name: "cleanup.policy", Value: new("compact")}}).TombstoneAge())
}
