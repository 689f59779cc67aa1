package positions

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// objects is a bucket. The read of an empty object is denied.
type objects map[string]string

func (o objects) ReadRange(_ context.Context, key string, _, _ int64) ([]byte, int64, error) {
	data, exists := o[key]
	switch {
	case !exists:
		return nil, 0, fs.ErrNotExist
	case data == "":
		return nil, 0, fs.ErrPermission
	}
	return []byte(data), int64(len(data)), nil
}

// historyOf returns the history of a bucket whose incarnations, from the second on, have these objects.
func historyOf(t *testing.T, claims ...string) History {
	bucket := objects{}
	for i, claim := range claims {
		bucket[fragment.IncarnationKey(uint64(i+2))] = claim
	}
	h, err := ReadHistory(t.Context(), bucket, uint64(len(claims)+1))
	require.NoError(t, err)
	return h
}

func TestTwoRestoresOfOneBackupRefuseEachOthersPositions(t *testing.T) {
	ours, theirs := historyOf(t, `{"nonce":"a"}`), historyOf(t, `{"nonce":"b"}`)
	require.Less(t, ours.Current(), uint64(1<<53), "a JavaScript number holds it")
	for id, want := range map[uint64]uint64{1: 1, ours.Current(): 2} {
		n, err := ours.Number(id)
		require.NoError(t, err)
		require.Equal(t, want, n)
	}
	_, err := ours.Number(theirs.Current())
	require.ErrorIs(t, err, ErrOtherCopy)
}

func TestAConversionKeepsTheID(t *testing.T) {
	const conversion = `{"conversion":true}`
	require.EqualValues(t, 1, historyOf(t, conversion).Current())
	require.NotEqualValues(t, 1, historyOf(t, conversion[1:]).Current(), "a damaged object counts as a recovery's")

	n, err := historyOf(t, conversion, conversion, `{"nonce":"a"}`).Number(1)
	require.NoError(t, err)
	require.EqualValues(t, 3, n)
}

func TestOnlyAMissingObjectGivesABareNumber(t *testing.T) {
	h, err := ReadHistory(t.Context(), objects{}, 2)
	require.NoError(t, err)
	require.Equal(t, History{1, 2}, h)

	_, err = ReadHistory(t.Context(), objects{fragment.IncarnationKey(2): ""}, 2)
	require.ErrorIs(t, err, fs.ErrPermission)
}
