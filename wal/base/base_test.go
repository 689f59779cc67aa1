package base

import (
	"context"
	"encoding/hex"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

var update = flag.Bool("update", false, "write the golden file")

// memory implements Pieces. A nil piece is lost.
type memory struct {
	all      [][]byte
	next, to fragment.LSN
}

func (m *memory) Close() error { return nil }

func (m *memory) Next(context.Context) (fragment.LSN, []byte, error) {
	lsn := m.next
	if m.next++; lsn >= m.to {
		return 0, nil, io.EOF
	} else if m.all[lsn-1] == nil {
		return 0, nil, &api.DataLossError{From: lsn, To: lsn + 1, Object: "lost"}
	}
	return lsn, m.all[lsn-1], nil
}

func over(b fragment.Base, all [][]byte) *Base {
	return &Base{Base: b, Open: func(_ context.Context, from, to fragment.LSN) (Pieces, error) { return &memory{all, from, to}, nil }}
}

// write makes a base with entries of these sizes at the LSNs 10, 20, ...
func write(t testing.TB, codec fragment.Codec, sizes ...int) (_ fragment.Base, all [][]byte) {
	w := NewWriter(9, 3, func(piece []byte) error {
		all = append(all, piece)
		return nil
	})
	var builder fragment.BatchBuilder
	require.NoError(t, builder.Add(nil, make([]byte, 1000)))
	source := builder.Finish(fragment.BatchMeta{Codec: codec})
	for i, size := range sizes {
		e := fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader(make([]byte, 1+size/100))}, Data: make([]byte, size)}
		if size == 0 {
			e.Headers = append(e.Headers, fragment.TombstoneHeader())
		}
		require.NoError(t, w.Add(source, fragment.LSN(10*i+10), firstTime+fragment.Micros(i), e))
	}
	b, err := w.Finish([]Mark{{To: 21, Time: 77}})
	require.NoError(t, err)
	return b, all
}

func requireWhole(t *testing.T, b *Base) {
	lost, _, err := b.Check(t.Context(), 1)
	require.NoError(t, err)
	require.Empty(t, lost)
}

func TestGolden(t *testing.T) {
	const file = "testdata/pieces.hex"
	b, all := write(t, fragment.CodecNone, 3, 0, 2)
	var text strings.Builder
	for _, piece := range all {
		text.WriteString(hex.EncodeToString(piece) + "\n")
	}
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(text.String()), 0o644))
	}
	golden, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, string(golden), text.String())
	requireWhole(t, over(b, all))
	d, err := over(b, all).ReadDirectory(t.Context())
	require.NoError(t, err)
	require.Equal(t, []Mark{{21, 77}}, d.Marks)
}

func TestEachPieceLostOrDamaged(t *testing.T) {
	b, all := write(t, fragment.CodecNone, blockBytes, 2*pieceBytes, blockBytes)
	ranges := [][2]fragment.LSN{{3, 11}, {11, 21}, {11, 21}, {11, 21}, {21, 31}}
	require.Len(t, all, len(ranges)+1)
	for i, piece := range all {
		for _, bad := range [][]byte{nil, {}, piece[:len(piece)-1]} {
			damaged := over(b, slices.Replace(slices.Clone(all), i, i+1, bad))
			lost, _, err := damaged.Check(t.Context(), 1)
			if i < len(ranges) {
				require.NoError(t, err)
				require.Len(t, lost, 1)
				require.Equal(t, ranges[i], [2]fragment.LSN{lost[0].From, lost[0].To})
				continue
			}
			require.ErrorIs(t, err, fragment.ErrCorrupt)
			lsn, err := damaged.Last(t.Context(), 2)
			require.NoError(t, err, "the directory is rebuilt")
			require.EqualValues(t, 20, lsn)
		}
	}
}

// A Kafka record may exceed the limits of an entry and of its headers.
func TestLargeRecord(t *testing.T) {
	requireWhole(t, over(write(t, fragment.CodecZstd, 1, fragment.BatchBytesMax+1, 1)))
}

func FuzzDirectory(f *testing.F) {
	b, all := write(f, fragment.CodecNone, 1, blockBytes)
	f.Add(all[len(all)-1][1:])
	f.Fuzz(func(t *testing.T, data []byte) {
		if d, err := decodeDirectory(data, &b); err == nil {
			again, err := decodeDirectory(d.encode(), &b)
			require.NoError(t, err)
			require.Equal(t, d, again)
			require.Len(t, d.From(b.To-1), 1)
		}
	})
}
