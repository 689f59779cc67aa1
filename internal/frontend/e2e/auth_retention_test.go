package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A resumed log loses entries for good, so an error must not hide it.
func TestResumeRetentionWithWeakTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		logs := []*wpd.Log{w.log("a"), w.log("b")}
		for _, log := range logs {
			_, err := log.Hold(w.ctx, wpd.RecoveryHold, 0)
			require.NoError(t, err)
		}
		for want, allow := range [][]string{{"trim:*"}, {"metrics", "read:*", "trim:a"}} {
			c, err := w.dial(0, wpd.WithToken(w.token(fmt.Sprint("t", want), wpd.TokenConfig{}, allow...)))
			require.NoError(t, err)
			resumed, err := c.ResumeRetention(w.ctx)
			require.ErrorIs(t, err, wpd.ErrNotAllowed)
			require.Equal(t, want, resumed)
			held := 0
			for _, log := range logs {
				info, err := log.Info(w.ctx)
				require.NoError(t, err)
				held += len(info.Holds)
			}
			require.Equal(t, len(logs)-want, held)
		}
	})
}
