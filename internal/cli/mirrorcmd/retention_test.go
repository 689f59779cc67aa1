package mirrorcmd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestUnreadRecordsPastTheRetention(t *testing.T) {
	s := newSides(t)
	s.from.OK("topic", "create", "aged", "--retention-age", "10m")
	s.from.OK("topic", "create", "large", "--retention-bytes", "100")
	for range 4 {
		produceWords(s.from, "aged", "a=1")
		produceWords(s.from, "large", "a=1")
	}
	s.from.OK("group", "reset", "g", "--topic", "aged", "--topic", "large", "--to", "1")
	s.from.OK("group", "reset", "done", "--topic", "aged", "--topic", "large", "--to", "latest")
	report := s.mirror(exit.Done, "check --topic *")
	require.Contains(t, report, "the source has records beyond the retention of aged, large;")
	require.Contains(t, report, "group g: it has not read records of aged that are older than retention.ms")
	require.Contains(t, report, "group g: it has not read records of large that seem to lie beyond retention.bytes")
	require.NotContains(t, report, "group done")

	s.mirror(exit.Done, "--topic aged")
	s.mirror(exit.Conflict, "promote --topic aged --quiet-for 0")
	s.to.OK("gc", "run", "--wait")
	report = s.mirror(exit.DataLoss, "verify --topic aged")
	require.Contains(t, report, "group g, partition 0: aged: the group has not read offsets 1 to 3, which the source has and wpd has trimmed")
	require.Regexp(t, `group done +1 +1 offset +equal\n`, report)
	s.mirror(exit.Done, "promote --topic aged --quiet-for 0 --accept-expired")
}

func TestVerifyNamesTheCause(t *testing.T) {
	s := newSides(t)
	for _, topic := range []string{"trimmed", "grown", "used"} {
		s.from.OK("topic", "create", topic)
		produceWords(s.from, topic, "a=1 b=1 c=1")
	}
	for _, group := range []string{"behind", "ahead", "waiting"} {
		s.from.OK("group", "reset", group, "--topic", "used", "--to", "1")
	}
	s.mirror(exit.Done, "--topic *")

	produceWords(s.from, "trimmed", "d=1 e=1 f=1")
	s.from.OK("log", "trim", "trimmed", "--before", "6", "--yes")
	require.Contains(t, s.mirror(exit.DataLoss, "verify --topic trimmed --wait 0s"), "offsets 3 to 4 are lost")

	s.to.OK("mirror", "promote", "--without-source", "--topic", "grown")
	s.from.OK("topic", "set", "grown", "--partitions", "2")
	require.Contains(t, s.mirror(exit.Conflict, "verify --topic grown"), "the source has 2 partitions, and wpd only 1\n")
	produceWords(s.from, "grown", "d=1", func(r *kgo.Record) { r.Partition = 1 })
	require.Contains(t, s.mirror(exit.DataLoss, "verify --topic grown"), "so it lacks the records of the others")

	s.to.OK("group", "reset", "behind", "--topic", "used", "--to", "0")
	s.to.OK("group", "reset", "ahead", "--topic", "used", "--to", "3")
	s.from.OK("group", "reset", "waiting", "--topic", "used", "--to", "2")
	report := s.mirror(exit.DataLoss, "verify --topic used --wait 0s")
	require.Regexp(t, `group ahead .* equal in part\ngroup behind .* different\ngroup waiting .* incomplete\n`, report)
	require.Contains(t, report, "and 0 in wpd; the group has run in wpd")
}

func TestMirrorWithoutAdminWarnsOfRetention(t *testing.T) {
	from := clitest.NewTopicWorld(t, "1")
	from.OK("topic", "set", "t", "--retention-age", "10m")
	produceWords(from, "t", "a=1")
	to := newWorldWithToken(t, "--allow", "create,append,read:t")
	line := strings.Fields("mirror --topic t --groups=false --from " + from.Node.KafkaAddr().String())
	code, _, stderr := to.Run(line...)
	require.Equal(t, exit.Done, code, stderr)
	require.Contains(t, stderr, "cannot tell which records are past the retention")

	follower := to.Go(append(line, "--follow")...)
	require.Eventually(t, func() bool { return strings.Contains(follower.Said(), "without the permission admin") }, time.Minute, 5*time.Millisecond)
}
