package readcmd

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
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

// noLogs is a service that finds no log.
type noLogs struct{ logservice.Service }

func (noLogs) Embedded() logservice.Embedded { return nil }

func (noLogs) Lookup(context.Context, string) (logservice.Found, error) {
	return logservice.Found{}, api.ErrNotFound
}

func TestCommandNeverSeesTheEndOfAValueThatFails(t *testing.T) {
	var stdout strings.Builder
	w := &worker{
		exec:    "cat; echo whole",
		client:  wpd.NewClient(noLogs{}),
		options: RunOptions{Format: "raw", Streams: output.Streams{Out: &stdout, Err: io.Discard}},
	}
	value := largevalue.Value{First: 1, Sum: largevalue.Sum{Chunks: 1, Bytes: 10}}
	job := wpd.Job{Log: "films", Entry: wpd.Entry{LSN: 2, Headers: []wpd.Header{value.Header()}}}
	require.ErrorIs(t, w.runCommand(t.Context(), job), api.ErrNotFound)
	require.Empty(t, stdout.String())
}
