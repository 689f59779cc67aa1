package visibility

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// encrypt returns a batch of log 1 as it is stored under a version of a key.
func encrypt(t *testing.T, b fragment.Batch, key *keys.Key, version keys.Version) fragment.Batch {
	e, err := fragment.NewEncrypter(1, fragment.KeyID(key.ID()), version, key.Secret())
	require.NoError(t, err)
	stored, err := e.Encrypt(b)
	require.NoError(t, err)
	return stored
}

func TestBatchMustNameTheKeyOfItsLog(t *testing.T) {
	key := keys.NewKey(keys.ID{1}, [keys.Size]byte{9})
	plain := newLog(t, "-").batches[0]
	stored := encrypt(t, plain, key, 0)

	needs, err := NeedsKey(plain, fragment.KeyID{})
	require.NoError(t, err)
	require.False(t, needs)
	needs, err = NeedsKey(stored, fragment.KeyID{1})
	require.NoError(t, err)
	require.True(t, needs)

	for id, b := range map[fragment.KeyID]fragment.Batch{{1}: plain, {2}: stored, {}: stored} {
		_, err := NeedsKey(b, id)
		require.ErrorIs(t, err, fragment.ErrAuthentication, "key %s", id)
	}
}

func TestDecryptTellsALossFromAMissingKey(t *testing.T) {
	key := keys.NewKey(keys.ID{1}, [keys.Size]byte{9})
	plain := newLog(t, "-").batches[0]
	stored := encrypt(t, plain, key, 0)
	var d fragment.Decrypter

	got, err := Decrypt(&d, nil, stored, 1, key)
	require.NoError(t, err)
	require.Equal(t, plain.Bytes(), got.Bytes())

	buf := make([]byte, stored.Len())
	require.Zero(t, testing.AllocsPerRun(10, func() { _, err = Decrypt(&d, buf, stored, 1, key) }))
	require.NoError(t, err)

	_, err = Decrypt(&d, nil, stored, 2, key)
	require.ErrorIs(t, err, fragment.ErrAuthentication, "another log has stored it")

	_, err = Decrypt(&d, nil, encrypt(t, plain, key, 7), 1, key)
	require.ErrorIs(t, err, keys.ErrMissing)
	require.NotErrorIs(t, err, fragment.ErrAuthentication)
}
