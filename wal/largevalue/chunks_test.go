package largevalue

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

type outcome struct {
	done chan struct{}
	lsn  fragment.LSN
	err  error
}

func (o *outcome) Done() <-chan struct{} { return o.done }

func (o *outcome) Wait(context.Context) (fragment.LSN, error) { return o.lsn, o.err }

// fakeLog numbers chunks from 10 on. An append has its outcome at once, unless the log is slow and has no error for it.
type fakeLog struct {
	chunks []string
	errs   map[int]error // by the chunk's index
	slow   bool
}

func (l *fakeLog) append(chunk []byte) PendingChunk {
	i := len(l.chunks)
	l.chunks = append(l.chunks, string(chunk))
	o := &outcome{done: make(chan struct{}), lsn: fragment.LSN(10 + i), err: l.errs[i]}
	if !l.slow || o.err != nil {
		close(o.done)
	}
	return o
}

func from(chunks ...string) NextChunk {
	return func() ([]byte, error) {
		if len(chunks) == 0 {
			return nil, io.EOF
		}
		chunk := chunks[0]
		chunks = chunks[1:]
		return []byte(chunk), nil
	}
}

// nine describes "123456789" in chunks of 4 bytes. The checksum is the check value of CRC-32C.
var nine = Sum{Bytes: 9, Chunks: 3, CRC: 0xe3069283}

func TestSplitAndJoin(t *testing.T) {
	for text, want := range map[string][]string{"": nil, "1": {"1"}, "12345678": {"1234", "5678"}, "123456789": {"1234", "5678", "9"}} {
		var log fakeLog
		s := NewSplitter(t.Context(), 4, log.append)
		_, err := s.ReadFrom(iotest.DataErrReader(iotest.HalfReader(strings.NewReader(text))))
		require.NoError(t, err)
		sum, err := s.Finish()
		require.NoError(t, err)
		require.Equal(t, want, log.chunks)
		require.Equal(t, text != "", s.First() == 10)

		require.NoError(t, iotest.TestReader(NewChunkReader(sum, from(want...)), []byte(text)))
		var joined strings.Builder
		_, err = NewChunkReader(sum, from(want...)).WriteTo(&joined)
		require.NoError(t, err)
		require.Equal(t, text, joined.String())
	}
}

func TestCutEndsAChunk(t *testing.T) {
	log := fakeLog{errs: map[int]error{1: api.ErrStored}}
	s := NewSplitter(t.Context(), 4, log.append)
	for _, part := range []string{"123456", "", "789"} {
		_, err := io.WriteString(s, part)
		require.NoError(t, err)
		require.NoError(t, s.Cut())
	}
	require.Equal(t, []string{"1234", "56", "789"}, log.chunks)
	require.Equal(t, nine, s.Sum())
}

func TestSplitterStopsAtAnError(t *testing.T) {
	refused := errors.New("refused")
	log := fakeLog{slow: true, errs: map[int]error{2: refused}}
	s := NewSplitter(t.Context(), 1, log.append)
	_, err := s.ReadFrom(strings.NewReader("123456789"))
	require.ErrorIs(t, err, refused)
	require.Len(t, log.chunks, 3, "no append waits for an earlier one, and none follows the refusal")
	_, err = s.Finish()
	require.ErrorIs(t, err, refused)

	s = NewSplitter(t.Context(), 4, new(fakeLog).append)
	_, err = s.ReadFrom(iotest.ErrReader(io.ErrUnexpectedEOF))
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)

	ctx, cancel := context.WithCancel(t.Context())
	s = NewSplitter(ctx, 1, (&fakeLog{slow: true}).append)
	_, err = io.WriteString(s, "12")
	require.NoError(t, err)
	cancel()
	_, err = s.Finish()
	require.Equal(t, context.Canceled, err)
}

func TestReaderWithholdsTheEndOfAWrongStream(t *testing.T) {
	for _, chunks := range [][]string{{}, {"1234", "5678"}, {"1234", "9"}, {"5678", "1234", "9"}, {"1234", "5678", "0"}, {"1234", "5678", "90"}} {
		r := NewChunkReader(nine, from(chunks...))
		for range 2 {
			_, err := io.ReadFull(r, make([]byte, 9))
			require.ErrorAs(t, err, new(*MismatchError), "%q", chunks)
		}
	}
}
