package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// This needs real time: on fake time, all appends of one command have the same time.
func TestKeptPartitionsKeepTheOrderOfAKey(t *testing.T) {
	w := clitest.NewTopicWorld(t, "2")
	const moves = `{"key":"k","partition":1,"value":"old %d"}` + "\n" + `{"key":"k","partition":0,"value":"new %[1]d"}`
	copyLines := func(n int) string {
		return w.Said("topic", "append", "t", "--format", "json", "--keep-partitions", clitest.KeyLinesFile(t, moves, 0, n))
	}
	require.NotContains(t, copyLines(3), "too often")
	require.Equal(t, "old 0\nnew 0\nold 1\nnew 1\nold 2\nnew 2\n", w.OK(clitest.TopicReadArgs("")...))
	require.Contains(t, copyLines(100), "too often")
}
