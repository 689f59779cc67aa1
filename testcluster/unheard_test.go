package testcluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestLogUnheardOf: the only node that a client reaches has not heard of the log
// yet that it writes. That is no reason to refuse what is appended.
func TestLogUnheardOf(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		last := c.others(c.Leader())[1]
		rest := c.others(last)
		c.Partition(c.Names(last), c.Names(rest...))
		log, err := c.Dial(ClientHost, rest...).Create(t.Context(), "new", wpd.LogConfig{})
		require.NoError(t, err)
		log, err = c.Client().Log(t.Context(), log.Name())
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		lsn, err := w.Append(t.Context(), []byte("a"))
		require.NoError(t, err)
		require.EqualValues(t, 1, lsn)
		for _, name := range c.Names(rest...) {
			c.Cut(Broken, ClientHost, name)
			c.Cut(Broken, name, ClientHost)
		}
		b := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("b")})
		time.Sleep(leaseTTL)
		c.Heal()
		lsn, err = b.Wait(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, lsn)
	})
}
