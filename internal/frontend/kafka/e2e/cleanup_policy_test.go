package e2e

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/api"
)

var (
	cleanerSettings = map[string]string{
		"cleanup.policy": "compact", "delete.retention.ms": "0", "min.compaction.lag.ms": "1000", "max.compaction.lag.ms": "60000",
		"min.cleanable.dirty.ratio": "0.0", "retention.ms": "5000",
	}
	cleanerFields = api.Compaction{Enabled: true, TombstoneAge: api.TombstoneAgeMin, MinLag: time.Second, MaxLag: time.Minute, DirtyRatio: api.DirtyRatioMin}
)

func TestPolicyTurnsCleaningOnAndOff(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		require.NoError(t, replaceSettings(conn, cleanerSettings))
		require.Equal(t, cleanerFields, logConfigOf(t, c).Compaction)
		require.Equal(t, cleanerSettings, setSettings(conn))
		require.NoError(t, alter(conn, opDelete, "cleanup.policy", ""))
		require.Zero(t, logConfigOf(t, c).Compaction)

		require.NoError(t, openLog(t, c, "t").Configure(t.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
		want := maps.Clone(cleanerSettings)
		want["cleanup.policy"] = "compact,delete"
		require.Equal(t, want, setSettings(conn))
		require.NoError(t, replaceSettings(conn, want))
		require.Equal(t, wpd.LogConfig{EntryBytesMax: 1 << 20, RetentionAge: 5 * time.Second, Compaction: cleanerFields}, logConfigOf(t, c))
	})
}

func TestOlderCompactedTopicIsCleanedOnlyOnRequest(t *testing.T) {
	onRecorded(t, "uncleaned", func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		require.NoError(t, replaceSettings(conn, described(conn)))
		require.NoError(t, reassign(conn, []int32{1}))
		for _, policy := range []string{"compact,delete", "compact"} {
			require.NoError(t, alter(conn, opSet, "cleanup.policy", policy))
			require.Zero(t, logConfigOf(t, c).Compaction)
		}
		require.NoError(t, openLog(t, c, "t").Configure(t.Context(), func(c *wpd.LogConfig) { c.Compaction.Enabled = true }))
		require.Equal(t, cleanerFields, logConfigOf(t, c).Compaction)
	})
}
