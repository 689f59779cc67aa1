package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

func TestRetryIsAnsweredAfterTheSettingsHaveChanged(t *testing.T) {
	for _, change := range []struct {
		key, value string
		refusal    error
	}{
		{"max.message.bytes", "1000", kerr.MessageTooLarge},
		{"cleanup.policy", "compact", kerr.InvalidRecord},
		{"message.timestamp.before.max.ms", "1", kerr.InvalidTimestamp},
	} {
		onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
			value := strings.Repeat("x", 2000)
			produce(t, conn, 0, sequenced(0, "first"))
			produce(t, conn, 0, sequenced(1, value))
			require.NoError(t, alter(conn, kmsg.IncrementalAlterConfigOpSet, change.key, change.value))

			require.EqualValues(t, 1, produce(t, conn, 0, sequenced(1, value)), change.key)
			for _, other := range [][]byte{sequenced(2, value), sequenced(1, value, value), batchOf(value)} {
				_, err := conn.Produce("t", 0, other)
				require.ErrorIs(t, err, change.refusal)
			}
			require.EqualValues(t, 2, conn.Offset("t", 0, -1).Offset)
		})
	}
}
