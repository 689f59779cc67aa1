package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
)

func TestConsumerAtTheTailKeepsAStreamAlive(t *testing.T) {
	const ttl = 30 * time.Second
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 1, nil)
		writer := c.Node(0).Node().Logs().Streams()
		stream := streams.Creation{Name: "t", Attributes: streams.Attributes{TTL: new(int64(ttl.Seconds()))}, EntryBytesMax: 1 << 10}
		id, err := writer.Create(t.Context(), stream)
		require.NoError(t, err)
		look := func() error {
			_, err := writer.Do(t.Context(), streams.Request{Log: id})
			return err
		}

		s := &session{t: t, conn: c.Conn(0)}
		require.Equal(t, []string{"0 0-0 []"}, s.fetch(0, 0))
		for range 6 {
			time.Sleep(ttl / 2)
			require.Empty(t, s.fetch(0))
		}
		require.NoError(t, look())
		time.Sleep(2 * ttl)
		require.ErrorIs(t, look(), wpd.ErrNotFound)
	})
}
