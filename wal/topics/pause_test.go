package topics_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/topics"
)

func TestStoredPauseEnd(t *testing.T) {
	const end = "2031-01-02T03:04:05Z"
	for _, key := range []string{topics.PausedUntil, topics.ShortKey(topics.PausedUntil)} {
		require.Equal(t, end, topics.StoredPauseEnd(fmt.Sprintf(`{"flush.ms":"1",%q:%q}`, key, end)).Format(time.RFC3339))
	}
	require.Zero(t, topics.StoredPauseEnd(""))
	require.Zero(t, topics.StoredPauseEnd(`{"flush.ms":"1"}`))
	require.ErrorIs(t, topics.Values{}.Set(topics.PausedUntil, "tomorrow"), topics.ErrSetting)
}
