package readcmd

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestLastLine(t *testing.T) {
	for _, c := range []struct {
		writes []string
		want   string
	}{
		{nil, ""},
		{[]string{"one\ntw", "o\r\n", " \n"}, "two"},
		{[]string{"one\n", "unfinished"}, "unfinished"},
		{[]string{"\xff\n"}, "?"},
		{[]string{strings.Repeat("x", 1000), "y\n"}, strings.Repeat("x", api.AnswerErrorBytesMax)},
	} {
		var l lastLine
		for _, text := range c.writes {
			_, err := io.WriteString(&l, text)
			require.NoError(t, err)
		}
		require.Equal(t, c.want, l.String())
	}
}

func TestCheckCommandAcceptsWhatOnlyTheShellCanJudge(t *testing.T) {
	for _, command := range []string{
		"cat", "cd /tmp && ./later.sh", "A=1 ./later.sh", `"$HANDLER" x`, "~/later.sh", "if true; then :; fi", "f () { :; }; f", "f  () { :; }; f", "(cat)", "2>&1 cat",
	} {
		require.NoError(t, checkCommand(command), command)
	}
}
