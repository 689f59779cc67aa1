package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestFollowingCursorPassesMarkersAndAbortedEntries(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		ctx := t.Context()
		client := w.Client()
		log, err := client.Create(ctx, "a", wpd.LogConfig{})
		require.NoError(t, err)
		other, err := client.Create(ctx, "b", wpd.LogConfig{})
		require.NoError(t, err)
		followers := map[string]string{"plain": "", "single": "--batch 1 --exec cat", "command": "--exec cat", "filtered": "--where true"}
		for name, flags := range followers {
			w.Go(strings.Fields("read a --follow --cursor " + name + " " + flags)...)
		}

		entries := []wpd.Entry{{Data: []byte("x")}}
		for i, ifTail := range []wpd.LSN{0, 99} { // the second append is aborted
			_, err := client.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}, {Log: other, Entries: entries, IfTail: ifTail}}})
			require.Equal(t, ifTail != 0, err != nil, err)
			afterMarker := wpd.LSN(2*i + 3)
			for name := range followers {
				require.Eventually(t, func() bool {
					cursor, err := log.Cursor(ctx, name)
					return err == nil && cursor.Next == afterMarker
				}, 30*time.Second, 10*time.Millisecond, "cursor %s does not get to LSN %d", name, afterMarker)
			}
		}
	})
}
