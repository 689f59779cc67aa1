package mirrorcmd_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestCheckNamesWhatWillNotCarryOver(t *testing.T) {
	s := newSides(t)
	s.from.OK("topic", "create", "t", "--config", "max.message.bytes=20000000", "--retention-age", "10m")
	produceWords(s.from, "t", "old=1")
	s.from.OK("topic", "create", "shop/orders")
	s.both("topic create taken")
	s.from.OK("group", "reset", "g", "--topic", "t", "--topic", "taken", "--to", "earliest")
	producer := s.from.Kafka(kgo.TransactionalID("open"))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())

	report := s.mirror(exit.Done, "check --topic t,shop*")
	for _, want := range []string{
		"# 2 topics with 2 partitions, and 1 group: 0 problems",
		"warning: topic t: a transaction is open in 1 of its partitions",
		"warning: topic t: the setting \"max.message.bytes=20000000\"",
		"call it shop/orders",
		"warning: group g: it has not read records of t that are older than retention.ms",
		"warning: group g: it also has offsets in topics that are not selected",
	} {
		require.Contains(t, report, want)
	}
	report = s.mirror(exit.Conflict, "check --topic taken --topic missing")
	require.Contains(t, report, "which no mirror has created")
	require.Contains(t, report, "problem: topic missing: the source has no such topic")
	require.Equal(t, 1, strings.Count(s.to.OK("topic", "list", "-o", "json"), "\n"), "the check has created a topic")
	require.Empty(t, s.to.OK("group", "list", "-o", "json"))
}

// newWorldWithToken starts a server, whose commands use a token with these flags.
func newWorldWithToken(t *testing.T, grants ...string) *clitest.World {
	root := clitest.InputFile(t, "a-root-token-for-this-test")
	n, err := node.Open(t.Context(), node.Config{Bucket: "file://" + t.TempDir(), DataDir: t.TempDir(), Listen: "127.0.0.1:0", Auth: node.AuthConfig{RootTokenFile: root}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	to := &clitest.World{T: t, Flags: []string{"--addr", n.Addr().String(), "--token-file", root}}
	to.Flags[3] = clitest.InputFile(t, to.OK(append([]string{"token", "create", "mirror"}, grants...)...))
	return to
}

func TestCheckNamesMissingPermissions(t *testing.T) {
	from := clitest.NewTopicWorld(t, "1")
	from.OK("topic", "create", "allowed")
	from.OK("group", "reset", "g", "--topic", "allowed", "--to", "earliest")
	to := newWorldWithToken(t, "--allow", "create,append,read:allowed", "--allow", "create:t", "--allow", "describe:*")

	report := sides{from, clitest.TopicWorld{World: to}}.mirror(exit.Conflict, "check --topic *")
	require.Contains(t, report, "2 problems")
	require.Contains(t, report, "warning: topic allowed: the token lacks admin:allowed")
	require.Regexp(t, `problem: topic t: .*lacks the permission append`, report)
	require.Regexp(t, `problem: group g: .*lacks the permission group`, report)
}
