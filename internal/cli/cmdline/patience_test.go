package cmdline

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// slowly is an input and an output whose every call takes longer than the limit.
type slowly struct{ io.Reader }

func (s slowly) Read(p []byte) (int, error) {
	time.Sleep(2 * PatienceDefault)
	return s.Reader.Read(p)
}

func (slowly) Write(p []byte) (int, error) {
	time.Sleep(2 * PatienceDefault)
	return len(p), nil
}

func TestOnlyWaitsForTheServiceCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var said strings.Builder
		transfer := PatientTransfer{Limit: PatienceDefault, Notices: &said, Progress: &output.Progress{}}
		stall := func(ctx context.Context, err error) error {
			require.NoError(t, err)
			began := time.Now()
			<-ctx.Done()
			require.InDelta(t, PatienceDefault, time.Since(began), float64(time.Second))
			return ctx.Err()
		}
		size, gaveUp, err := transfer.Upload(t.Context(), slowly{strings.NewReader("state")}, func(ctx context.Context, in io.Reader) error {
			_, err := io.ReadAll(in)
			return stall(ctx, err)
		})
		require.Error(t, err)
		require.True(t, gaveUp)
		require.EqualValues(t, 5, size)

		gaveUp, err = transfer.Download(t.Context(), slowly{}, func(ctx context.Context, out io.Writer) error {
			_, err := io.WriteString(out, "state")
			return stall(ctx, err)
		})
		require.Error(t, err)
		require.True(t, gaveUp)
		require.Regexp(t, `^no acknowledgement for 5.* s; trying on\nno data for 5.* s; trying on\n$`, said.String())

		transfer.Limit = 0
		gaveUp, err = transfer.Download(t.Context(), io.Discard, func(ctx context.Context, _ io.Writer) error {
			time.Sleep(2 * PatienceDefault)
			require.NoError(t, ctx.Err())
			return io.ErrUnexpectedEOF
		})
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.False(t, gaveUp)
	})
}
