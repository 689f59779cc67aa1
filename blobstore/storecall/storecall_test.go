package storecall

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestReadFullReportsEachStep(t *testing.T) {
	source := bytes.Repeat([]byte("0123456789"), stepBytes/4)
	broken := errors.New("the connection broke")
	for name, c := range map[string]struct {
		wanted, sent int
		end          error // what the body returns after sent
		steps        []int
		err          error
	}{
		"less than a step":    {wanted: 10, sent: 20, end: io.EOF, steps: []int{10}},
		"several steps":       {wanted: 2*stepBytes + 1, sent: 2*stepBytes + 1, end: io.EOF, steps: []int{stepBytes, 2 * stepBytes, 2*stepBytes + 1}},
		"an empty body":       {wanted: 10, end: io.EOF, err: io.EOF},
		"ends within a step":  {wanted: 10, sent: 4, end: io.EOF, steps: []int{4}, err: io.ErrUnexpectedEOF},
		"ends between steps":  {wanted: stepBytes + 1, sent: stepBytes, end: io.EOF, steps: []int{stepBytes}, err: io.ErrUnexpectedEOF},
		"fails within a step": {wanted: 10, sent: 4, end: broken, steps: []int{4}, err: broken},
	} {
		t.Run(name, func(t *testing.T) {
			body := func() io.Reader { return io.MultiReader(bytes.NewReader(source[:c.sent]), iotest.ErrReader(c.end)) }
			var steps []int
			ctx := WithProgress(t.Context(), Progress{Arrived: func(data []byte) {
				require.True(t, bytes.HasPrefix(source, data))
				steps = append(steps, len(data))
			}})
			n, err := ReadFull(ctx, body(), make([]byte, c.wanted))
			require.Equal(t, c.err, err)
			require.Equal(t, min(c.wanted, c.sent), n)
			require.Equal(t, c.steps, steps)

			unwatched, err := ReadFull(t.Context(), body(), make([]byte, c.wanted))
			require.Equal(t, c.err, err)
			require.Equal(t, n, unwatched)
		})
	}
}

func TestNewConnectionKeepsTheHooks(t *testing.T) {
	moved := 0
	first := WithProgress(t.Context(), Progress{Moved: func(bytes int) { moved += bytes }})
	repeat := ProgressOf(WithNewConnection(first))
	require.True(t, repeat.NewConnection)
	require.False(t, ProgressOf(first).NewConnection)
	repeat.Moved(7)
	require.Equal(t, 7, moved)
}

func TestOnlyKnownSizesAreTold(t *testing.T) {
	sizes := map[string]int64{}
	ctx := WithSizes(t.Context(), func(key string, size int64) { sizes[key] = size })
	TellSize(ctx, "known", 1)
	TellSize(ctx, "unknown", 0)
	TellSize(t.Context(), "unwanted", 2)
	require.Equal(t, map[string]int64{"known": 1}, sizes)
}

func TestOnlyCloudsKeepVersions(t *testing.T) {
	for url, want := range map[string]bool{
		"s3://wal?region=x": true, "gs://wal": true, "azblob://wal": true,
		"file:///s3://wal": false, "mem://": false, "": false,
	} {
		require.Equal(t, want, VersionsPossible(url), url)
	}
}
