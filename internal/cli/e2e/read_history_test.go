package e2e

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestReadRefusesItsPositionOnAnOlderCopy(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir, copyDir := t.TempDir(), t.TempDir()
		w, copied := base.NewEmbedded(dir), base.NewEmbedded(copyDir)
		w.OK("append", "a", clitest.InputFile(t, "1\n"), "--create")
		require.NoError(t, os.CopyFS(copyDir, os.DirFS(dir)))
		w.OK("append", "a", clitest.InputFile(t, "2\n3\n"))
		follower := w.Go("read", "a", "--follow", "--from", "3")
		follower.Line()
		follower.Interrupt()
		follower.End()
		advice := regexp.MustCompile(`to go on: --from (4h\w+)`).FindStringSubmatch(follower.Said())
		require.NotNil(t, advice, follower.Said())

		w.OK("append", "a", clitest.InputFile(t, "4\n"))
		for _, source := range []*clitest.World{w, w.Offline()} {
			require.Equal(t, "4\n", source.OK("read", "a", "--from", advice[1]))
		}
		copied.OK("append", "a", clitest.InputFile(t, "a\nb\nc\n"))
		for _, source := range []*clitest.World{copied, copied.Offline()} {
			require.Contains(t, source.Fails(exit.DataLoss, "read", "a", "--from", advice[1]), "--from earliest")
		}
	})
}
