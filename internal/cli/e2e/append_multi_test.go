package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A script may repeat a command whose exit code says that nothing was stored.
func TestMultiThatCannotPrintSaysThatItHasCommitted(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		input := clitest.InputFile(t, `{"log":"a","data":"once"}`)
		var said strings.Builder
		code := w.RunTo([]string{"append", "--multi", "--create", "-o", "json", input}, fullDisk{}, &said)
		require.Equal(t, exit.Unknown, code, said.String())
		require.Contains(t, said.String(), "all entries are stored")
		require.Equal(t, "once\n", w.OK("read", "a"))
	})
}

func TestMultiLargerThanAMessage(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		data := strings.Repeat("x", 600_000)
		line := `{"log":"a","data":"` + data + `"}` + "\n"
		w.OK("append", "--multi", "--create", clitest.InputFile(t, line+line))
		require.Contains(t, w.Fails(exit.Limit, "append", "--multi", clitest.InputFile(t, strings.Repeat(line, 18))), "line 18")
		require.True(t, w.OK("read", "a") == data+"\n"+data+"\n")
	})
}

func TestMultiOpensItsLogsTogether(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		store := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{})
		w := base.Serve(node.Config{Stateless: true, Store: store})
		var lines strings.Builder
		for i := range 100 {
			fmt.Fprintf(&lines, `{"log":"log-%d","data":"x"}`+"\n", i)
		}
		input := clitest.InputFile(t, lines.String())
		require.Contains(t, w.Fails(exit.NotFound, "append", "--multi", input), `"log-0"`, "the first line's error")
		for _, logs := range []string{"new", "existing"} {
			began := time.Now()
			w.OK("append", "--multi", "--create", input)
			t.Logf("100 %s logs: %v", logs, time.Since(began))
			require.Less(t, time.Since(began), 5*time.Second, "a round trip to the bucket for each log")
		}
		require.Equal(t, "x\nx\n", w.OK("read", "log-99"))
	})
}
