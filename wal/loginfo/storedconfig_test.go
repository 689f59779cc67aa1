package loginfo

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

func TestConversions(t *testing.T) {
	c := api.LogConfig{
		EntryBytesMax: 1, Dedicated: true, Zone: "east", RetentionAge: 2 * time.Second, RetentionBytes: 3,
		Durability: api.DurabilityJournal, ProducerExpiry: 4 * time.Second,
		Compaction: api.Compaction{Enabled: true, TombstoneAge: 5 * time.Second, MinLag: 6 * time.Second, MaxLag: 7 * time.Second, DirtyRatio: 0.25},
	}
	config := fsm.LogConfig{
		EntryBytesMax: 1, Dedicated: true, Zone: "east", RetentionAge: 2e6, RetentionBytes: 3, Journal: true, ProducerExpiry: 4e6,
		Compaction: fragment.Compaction{Enabled: true, TombstoneAge: 5e6, MinLag: 6e6, MaxLag: 7e6, DirtyRatio: 0.25},
	}
	require.Equal(t, config, StoredConfig(c))
	require.Equal(t, c, SettingsOf(config))

	require.Equal(t, fsm.LogConfig{EntryBytesMax: fragment.EntryBytesDefault, RetentionAge: 1}, StoredConfig(api.LogConfig{RetentionAge: time.Nanosecond}))
}
