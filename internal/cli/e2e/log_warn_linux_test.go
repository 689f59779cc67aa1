package e2e

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestSettingsAskOnTerminal(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	unreadLog(w)
	for _, c := range []struct {
		args   []string
		answer string // empty: nothing is asked
		code   int
		age    string
	}{
		{[]string{"log", "set", "a", "--retention-age", "1d"}, "", exit.Done, "1d"},
		{[]string{"topic", "set", "a", "--config", "cleanup.policy=compact"}, "no", exit.Unexpected, "1d"},
		{[]string{"log", "set", "a", "--retention-age", "3us"}, "yes", exit.Done, "3µs"},
		{[]string{"log", "set", "a", "--retention-age", "2us", "--yes"}, "", exit.Done, "2µs"},
	} {
		x := clitest.StartTerminal(w, io.Discard, c.args...)
		if c.answer != "" {
			x.WaitFor(`cursor "mailer" has not read`)
			x.WaitFor("to go ahead: ")
			x.TypeIn(c.answer + "\n")
		}
		code, shown := x.End()
		require.Equal(t, c.code, code, shown)
		require.Regexp(t, `(?m)^retention age +`+c.age+`$`, w.OK("log", "show", "a"))
	}
}
