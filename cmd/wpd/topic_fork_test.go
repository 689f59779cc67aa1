package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/topiccmd"
)

func TestTopicForkCommand(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--partitions", "2", "--config", "cleanup.policy=", "--config", "message.timestamp.type=LogAppendTime")
		w.OK("append", "t~1", clitest.InputFile(t, "a\n"))
		w.OK("group", "reset", "a=b", "--topic", "t", "--to", "latest")
		for args, says := range map[string]string{
			"t f~1": "its topic is f", "t t": "exists already", "none f": "wpd topic list", "t f --at 5": "--at is", "t f --at 2999-01-01": "future",
			"t f --group g": "OLD=NEW", "t f --group none=h": "wpd group list",
		} {
			code, _, stderr := w.Run(strings.Fields("topic fork " + args)...)
			require.NotZero(t, code, args)
			require.Contains(t, stderr, says)
		}
		var j topiccmd.ForkedTopicJSON
		require.NoError(t, json.Unmarshal([]byte(w.OK("topic", "fork", "t", "f", "--group", "a=b=c", "-o", "json")), &j))
		require.Equal(t, []uint64{0, 1}, j.EndOffsets)
		require.Equal(t, []topiccmd.CopiedGroupJSON{{From: "a=b", To: "c", Partitions: 2}}, j.Groups)
		require.Equal(t, shownTopic(w, "t").Settings, j.Settings)
		require.Regexp(t, `(?si)cleanup policy\W+none.*fork of\W+t \(id 1\).*forked at`, w.OK("topic", "show", "f"))
		require.Contains(t, w.Said("topic", "fork", "t", "f", "--if-not-exists"), "already")
		require.Contains(t, w.Said("topic", "fork", "t", "early", "--at", "-1h", "--group", "a=b=d"), "beyond the end of the fork in partition 1")

		w.OK("log", "fork", "t~1", "single")
		w.OK("topic", "fork", "single", "again")
		require.Equal(t, []string{"t~1", "single"}, []string{shownTopic(w, "single").ForkOf.Name, shownTopic(w, "again").ForkOf.Name})
	})
}

func TestShowSaysThatTheSourceIsDeleted(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--partitions", "2")
		w.OK("topic", "fork", "t", "f")
		shown := func() string { return w.OK("topic", "show", "f") + w.OK("log", "show", "f~1") }
		require.NotContains(t, shown(), "deleted")

		w.OK("topic", "delete", "t", "--yes")
		require.Equal(t, 2, strings.Count(shown(), "which is deleted"))
		w.OK("topic", "create", "t", "--partitions", "2")
		require.Equal(t, 2, strings.Count(shown(), "which is deleted"), "another topic has its name")
		require.True(t, shownTopic(w, "f").ForkOf.Deleted)
		require.Contains(t, w.OK("log", "show", "f~1", "-o", "json"), "source_deleted")
	})
}
