package postgres

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The file holds the format of backups with a proof, tablespaces and a parent. It must stay readable.
func TestGoldenBackups(t *testing.T) {
	golden, err := os.ReadFile("testdata/backups.jsonl")
	require.NoError(t, err)
	c := catalog{system: system{Format: formatVersion}}
	for line := range bytes.Lines(golden) {
		require.NoError(t, c.apply(line))
		again, err := json.Marshal(c.backups[len(c.backups)-1].record())
		require.NoError(t, err)
		require.Equal(t, string(line), string(again)+"\n")
	}
	chain, err := c.chain(c.backups[2])
	require.NoError(t, err)
	require.Equal(t, c.backups[1:], chain)
	require.Equal(t, 1, c.oldestNeeded(2))

	require.NoError(t, c.apply([]byte(`{"removed":["`+chain[0].ID+`"]}`)))
	_, err = c.chain(chain[1])
	require.ErrorIs(t, err, ErrGap)
}

func TestApplyIncrement(t *testing.T) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	const size = 32
	blocks := func(letters string) (all []byte) {
		for _, letter := range []byte(letters) {
			all = append(all, bytes.Repeat([]byte{letter}, size)...)
		}
		return all
	}
	for _, c := range []struct {
		keep          uint32
		numbers       []uint32
		changed, want string
	}{
		{3, nil, "", "abc"},
		{1, nil, "", "a"},
		{3, []uint32{1}, "X", "aXc"},
		{1, []uint32{0, 3}, "XY", "X\x00\x00Y"},
		{5, []uint32{0, 1, 2, 3, 4}, "VWXYZ", "VWXYZ"}, // the header fills a block exactly
	} {
		require.NoError(t, root.WriteFile("f", blocks("abc"), 0o600))
		var increment []byte
		for _, n := range append([]uint32{incrementMagic, uint32(len(c.numbers)), c.keep}, c.numbers...) {
			increment = le.AppendUint32(increment, n)
		}
		if c.numbers != nil {
			increment = append(append(increment, make([]byte, -len(increment)&(size-1))...), blocks(c.changed)...)
		}
		apply := func(name string, extra int) error {
			return applyIncrement(root, name, bytes.NewReader(increment), int64(len(increment)+extra), size)
		}
		require.ErrorIs(t, apply("missing", 0), ErrGap)
		require.ErrorIs(t, apply("f", 1), ErrGap)
		require.NoError(t, apply("f", 0))
		got, err := os.ReadFile(filepath.Join(dir, "f"))
		require.NoError(t, err)
		require.Equal(t, blocks(c.want), got)
	}
}
