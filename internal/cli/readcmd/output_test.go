package readcmd

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func TestReadThatPrintedIsDoneInPart(t *testing.T) {
	for _, cause := range []error{context.DeadlineExceeded, wpd.ErrUnavailable, wpd.ErrClosed} {
		out := newReadOutput(&RunOptions{Format: "lines", Streams: output.Streams{Out: io.Discard, Err: io.Discard}})
		end := func(next wpd.LSN) error {
			return out.conclude(cause, func(err error) error { return out.stoppedInLog(next, err) })
		}
		code, _ := exit.Classify(end(1))
		require.Equal(t, exit.Unavailable, code)

		require.NoError(t, out.write([]wpd.Entry{{LSN: 1}}))
		err := end(2)
		code, try := exit.Classify(err)
		require.Equal(t, exit.Unknown, code)
		require.ErrorIs(t, err, exit.ErrPartial)
		require.ErrorContains(t, err, "printed 1 entry")
		require.Contains(t, try, "--from 2")
	}
}
