package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/node"
)

func TestATokenIsToldWhatItDoesNotSee(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		root := clitest.InputFile(t, "0123456789abcdef")
		n := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: root}}).Node
		as := func(file string) *clitest.World {
			return base.At("--addr", n.Addr().String(), "--token-file", file)
		}
		w := as(root)
		for _, topic := range []string{"clicks", "secret"} {
			w.OK("topic", "create", topic, "--partitions", "1")
			w.OK("group", "reset", "g", "--to", "earliest", "--topic", topic)
			w.OK("append", topic, clitest.InputFile(t, "a\nb\n"))
		}
		monitor := as(clitest.InputFile(t, w.OK("token", "create", "monitor", "--allow", "describe:g")))
		require.Regexp(t, `lag +unknown; no permission on 2 topics`, monitor.OK("group", "show", "g"))
		require.Regexp(t, `"hidden_topics": ?2,\s*"lag": ?null`, monitor.OK("group", "list", "-o", "json"))
		require.Contains(t, monitor.Said("group", "list", "-o", "json"), "the lag leaves out topics")

		monitor = as(clitest.InputFile(t, w.OK("token", "create", "wider", "--allow", "describe:g", "--allow", "describe:clicks", "--allow", "transaction:own*")))
		require.Regexp(t, `at least 2 +clicks +no permission on 1 topic`, monitor.OK("group", "list"))
		require.NotContains(t, monitor.OK("group", "show", "g", "-o", "json"), "secret")
		require.NotContains(t, w.OK("group", "show", "g", "-o", "json"), "hidden_topics")

		said := monitor.Said("transaction", "list")
		require.Contains(t, said, "are not listed")
		require.NotContains(t, said, "no transactions")
		require.Equal(t, "no transactions\n", monitor.Said("transaction", "list", "own-"))
		require.Equal(t, "no transactions\n", w.Said("transaction", "list"))
	})
}
