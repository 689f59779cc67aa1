package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestCursorPassesOnlyWhatHasLeftThePipe(t *testing.T) {
	w := clitest.ServerWorld(t)
	const jobs = 100
	for _, c := range []struct {
		name      string
		lineBytes int
		follow    bool
		taken     int // lines that the script reads before it ends
		code      int
	}{
		{name: "one", lineBytes: 10, taken: 1, code: exit.Pipe},
		{name: "follower", lineBytes: 10, follow: true, taken: 3, code: exit.Pipe},
		{name: "full-pipe", lineBytes: 20_000, taken: 30, code: exit.Pipe},
		{name: "all", lineBytes: 10, taken: jobs, code: exit.Done},
	} {
		line := strings.Repeat("j", c.lineBytes-1) + "\n"
		w.OK("append", c.name, clitest.InputFile(t, strings.Repeat(line, jobs)), "--create")
		log, err := w.Client().Log(t.Context(), c.name)
		require.NoError(t, err)
		script, stdout, err := os.Pipe()
		require.NoError(t, err)
		var stderr bytes.Buffer
		ended := make(chan int, 1)
		go func() {
			ended <- w.RunTo([]string{"read", c.name, "--cursor", "worker", fmt.Sprint("--follow=", c.follow)}, stdout, &stderr)
		}()

		_, err = io.ReadFull(script, make([]byte, c.taken*c.lineBytes))
		require.NoError(t, err)
		if c.follow {
			require.Eventually(t, func() bool {
				cursor, err := log.Cursor(t.Context(), "worker")
				return err == nil && cursor.Next > 1
			}, time.Minute, 10*time.Millisecond, "the cursor moves while the pipe is not empty")
		}
		if c.taken < jobs {
			_, err = io.ReadFull(script, make([]byte, 1)) // a part of an entry does not count
			require.NoError(t, err)
		}
		require.NoError(t, script.Close())
		require.Equal(t, c.code, <-ended, c.name)
		require.NoError(t, stdout.Close())

		cursor, err := log.Cursor(t.Context(), "worker")
		require.NoError(t, err)
		require.Equal(t, wpd.LSN(c.taken+1), cursor.Next, "%s: %s", c.name, &stderr)
	}
}
