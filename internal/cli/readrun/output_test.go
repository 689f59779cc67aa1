package readrun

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
		out := newReadOutput(&Options{Format: "lines", Streams: output.Streams{Out: io.Discard, Err: io.Discard}})
		code, _ := exit.Classify(out.end("a", 1, cause))
		require.Equal(t, exit.Unavailable, code)

		require.NoError(t, out.write([]wpd.Entry{{LSN: 1}}))
		err := out.end("a", 2, cause)
		code, try := exit.Classify(err)
		require.Equal(t, exit.Unknown, code)
		require.ErrorIs(t, err, exit.ErrPartial)
		require.ErrorContains(t, err, "printed 1 entry")
		require.Contains(t, try, "--from 2")
	}
}
