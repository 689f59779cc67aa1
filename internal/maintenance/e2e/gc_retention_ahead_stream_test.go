package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/streams"
)

func TestStreamExpiresOnTimeAfterAClockWasAhead(t *testing.T) {
	at := clocks(t)
	at(year, func(w *retentionWorld) {
		c := streams.Creation{Name: "a", Attributes: streams.Attributes{TTL: new(int64(100))}, EntryBytesMax: 1 << 10}
		_, err := w.Node.Logs().Streams().Create(w.t.Context(), c)
		require.NoError(w.t, err)
		write(w.t, w.log("a"), 1, 10)
	})
	at(0, func(w *retentionWorld) {
		log := w.log("a")
		look := func() error {
			_, err := w.Node.Logs().Streams().Do(w.t.Context(), streams.Request{Log: log.ID()})
			return err
		}
		for range 3 {
			write(w.t, log, 1, 10)
			time.Sleep(90 * time.Second)
			require.NoError(w.t, look(), "an append renews it")
		}
		time.Sleep(20 * time.Second)
		require.ErrorIs(w.t, look(), wpd.ErrDeleted)
	})
}
