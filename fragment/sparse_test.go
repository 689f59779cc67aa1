package fragment

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSparseBatch(t *testing.T) {
	var s SparseBuilder
	s.Reset(5)
	want := Entry{Headers: []Header{KeyHeader([]byte("k"))}, Data: []byte("v")}
	s.Add(7, 100, want)
	s.Add(1<<40, 90, want)
	stored := s.Finish(3, 1<<40+1, BatchMeta{}).Bytes()
	read := func(data []byte) (positions []int64, _ error) {
		b, _, err := ReadBatch(data, 3)
		if err != nil {
			return nil, err
		}
		entries, err := b.Entries()
		require.NoError(t, err)
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			require.Equal(t, want, e)
			positions = append(positions, int64(entries.LSN()), int64(entries.Time()))
		}
		return append(positions, int64(b.To())), entries.Err()
	}
	got, err := read(stored)
	require.NoError(t, err)
	require.Equal(t, []int64{7, 100, 1 << 40, 90, 1<<40 + 1}, got)
	got, err = read(s.Finish(3, 1<<41, BatchMeta{}).Bytes())
	require.NoError(t, err)
	require.Equal(t, []int64{1 << 41}, got)

	for bit := range 8 * len(stored) {
		damaged := slices.Clone(stored)
		damaged[bit/8] ^= 1 << (bit % 8)
		_, err := read(damaged)
		require.ErrorIs(t, err, ErrCorrupt, "bit %d", bit)
	}
	for _, to := range []LSN{5, 7} {
		s.Reset(5)
		s.Add(7, 100, want)
		_, err = read(s.Finish(3, to, BatchMeta{}).Bytes())
		require.ErrorIs(t, err, ErrCorrupt, "an entry beyond the range")
	}
	_, err = new(Intake).Open(Batch{stored}.Unstamped().Bytes(), Limits{})
	require.ErrorContains(t, err, "sparse")
}

func TestTombstone(t *testing.T) {
	for headers, want := range map[string]bool{
		"kafka.key= kafka.null=value":                        true,
		"kafka.key=k kafka.time=1 a=x b= kafka.null=value,1": true,
		"b= kafka.time=1 a=x kafka.key=k kafka.null=value,0": true,
		"kafka.key=k kafka.time=1 a=x b= kafka.null=value,0": false,
		"kafka.key=k kafka.time=bad b= kafka.null=value,0":   false,
		"kafka.key=k b= kafka.null=0":                        false,
		"kafka.key=k kafka.null=value,0":                     false,
		"kafka.key=k kafka.null=value,9223372036854775807":   false,
		"kafka.key=k kafka.null=value a=":                    false,
		"a= kafka.null=value":                                false,
		"kafka.key=k":                                        false,
	} {
		var e Entry
		for h := range strings.FieldsSeq(headers) {
			key, value, _ := strings.Cut(h, "=")
			e.Headers = append(e.Headers, Header{key, []byte(value)})
		}
		require.Equal(t, want, e.Tombstone(), headers)
		e.Data = []byte("x")
		require.False(t, e.Tombstone(), headers)
	}
}
