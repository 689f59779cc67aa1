package mirrorcmd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestMirrorAndPromote(t *testing.T) {
	s := newSides(t)
	s.both("topic create taken")
	for _, name := range []string{"t", "trimmed"} {
		s.from.OK("topic", "create", name)
		produceWords(s.from, name, "a=1")
	}
	s.mirror(exit.NotFound, "--topic t --topic missing")
	s.mirror(exit.Usage, "--topic t --config retention=1")
	out := s.mirror(exit.Conflict, "--topic t* --config retention.ms=86400000")
	assert.Regexp(t, `(?m)^t +caught up +1 +1 `, out)
	assert.Contains(t, out, "taken: ")
	assert.Contains(t, s.to.OK("topic", "show", "t"), "retention.ms=86400000")

	produceWords(s.from, "trimmed", "b=2 c=3")
	s.from.OK("log", "trim", "trimmed", "--before", "3", "--yes")
	s.mirror(exit.DataLoss, "--topic trimmed --follow")
	follower := s.to.Go("mirror", "--follow", "--topic", "t,trimmed", "--from", s.from.Node.KafkaAddr().String())
	require.Eventually(t, func() bool { return strings.Contains(follower.Said(), "state=stopped") }, time.Minute, 5*time.Millisecond)
	follower.Interrupt()
	code, _ := follower.End()
	assert.Equal(t, exit.DataLoss, code, follower.Said())
	assert.Regexp(t, `stopped +partition 0: .*offsets 1 to 1 are gone`, s.to.OK("topic", "show", "trimmed"))
	assert.Regexp(t, `stopped +partition 0: `, s.to.OK("log", "show", "trimmed"))
	assert.Contains(t, s.to.OK("topic", "list"), "(mirror, stopped)")
	assert.Contains(t, s.mirror(exit.DataLoss, "verify --topic trimmed --wait 0s"), "the copy has stopped: partition 0")
	s.mirror(exit.DataLoss, "promote --topic t,trimmed --quiet-for 0")
	assert.Contains(t, s.to.OK("mirror", "promote", "--without-source", "--topic", "trimmed"), "promoted")

	produceWords(s.from, "t", "b=2")
	assert.Contains(t, s.mirror(exit.Done, "promote --topic t --quiet-for 0 -o json"), `"state":"promoted","partitions":1,"records":1`)
	produceWords(s.to, "t", "c=3")
	assert.Contains(t, s.to.OK("topic", "show", "t"), "retention.ms=86400000", "a promotion has changed a setting")
}

func TestSettingsThatTheDestinationCannotHave(t *testing.T) {
	from := clitest.NewTopicWorld(t, "1")
	to := clitest.OnRealTime(t).Serve(node.Config{Bucket: "file://" + t.TempDir(), Stateless: true})
	mirror := []string{"mirror", "--from", from.Node.KafkaAddr().String(), "--topic", "t", "--config"}

	code, _, said := to.Run(append(mirror, "wpd.encrypt=true")...)
	assert.Equal(t, exit.Unavailable, code, said)
	assert.Contains(t, said, "--config wpd.encrypt=false")

	code, _, said = to.Run(append(mirror, "wpd.durability=journal")...)
	assert.Equal(t, exit.Done, code, said)
	assert.Contains(t, said, "wpd.durability=journal does not carry over")

	code, _, said = to.Run(append(mirror, "wpd.encrypt=true")...)
	assert.Equal(t, exit.Conflict, code, said)
	assert.Contains(t, said, "copy it anew")

	from.OK("topic", "create", "journaled", "--config", "wpd.durability=journal")
	code, _, said = to.Run("mirror", "--from", from.Node.KafkaAddr().String(), "--topic", "t,journaled")
	assert.Equal(t, exit.Done, code, said)
	assert.Contains(t, said, "wpd.durability=journal does not carry over")
}
