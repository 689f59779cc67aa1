package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestOlderClientNeitherStartsNorEndsCleaning(t *testing.T) {
	compact := []*logv1.TopicSetting{{Name: topics.CleanupPolicy, Value: new(topics.Compact)}}
	var byOlder, byCurrent topics.Config
	require.NoError(t, changeTopicConfig(&byOlder, nil, &logv1.LogConfig{}, compact))
	require.True(t, byOlder.Compacts())
	require.Zero(t, byOlder.Compaction)

	require.NoError(t, changeTopicConfig(&byCurrent, nil, rpc.ConfigTo(api.LogConfig{}), compact))
	stored := topics.Config{LogConfig: byCurrent.LogConfig, Settings: byCurrent.Settings}
	require.NoError(t, changeTopicConfig(&stored, nil, &logv1.LogConfig{}, compact))
	require.True(t, stored.Compaction.Enabled)
}
