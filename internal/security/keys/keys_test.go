package keys

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIDAsText(t *testing.T) {
	id := ID{0: 0xab, 15: 1}
	text, err := json.Marshal(id)
	require.NoError(t, err)
	require.Equal(t, `"ab000000000000000000000000000001"`, string(text))
	var read ID
	require.NoError(t, json.Unmarshal(text, &read))
	require.Equal(t, id, read)

	for _, s := range []string{"", id.String()[2:], id.String() + "00", strings.Repeat("g", 32)} {
		_, err := ParseID(s)
		require.ErrorContains(t, err, "32 hexadecimal digits", s)
	}
}

func TestNoVerbPrintsASecret(t *testing.T) {
	key := NewKey(ID{1}, [Size]byte([]byte(strings.Repeat("s", Size))))
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%d"} {
		require.Equal(t, "key "+key.ID().String(), fmt.Sprintf(verb, key))
	}
	// Package fmt calls no method of an unexported field.
	holder := &struct{ key Key }{Key{secret: key.secret}}
	require.NotContains(t, fmt.Sprintf("%v", holder), "115 115")
}

func TestVersions(t *testing.T) {
	key := NewKey(ID{9}, [Size]byte{1})
	second, third := NewKey(ID{2}, [Size]byte{2}), NewKey(ID{3, 1}, [Size]byte{3})
	rotated := key.WithVersions([]*Key{second, third}, VersionOf(third.ID()))
	require.Equal(t, []Version{0}, key.Versions())
	require.ElementsMatch(t, []Version{0, 2, 0x103}, rotated.Versions())
	require.EqualValues(t, 0x103, rotated.Versions()[0], "the first encrypts new batches")

	secret, err := rotated.SecretOf(0)
	require.NoError(t, err)
	require.Equal(t, key.Secret(), secret)

	// Stored batches depend on this derivation. The value was computed with Python's hmac, by RFC 5869.
	secret, err = rotated.SecretOf(2)
	require.NoError(t, err)
	require.Equal(t, "dba3f4e02bc2be830d75d48413ff17998c2e4cf2e403d3f4ee24a77cab73f75d", hex.EncodeToString(secret))

	_, err = key.SecretOf(0x103)
	require.ErrorIs(t, err, ErrMissing)
	require.ErrorContains(t, err, third.ID().String()[:8], "it names the cluster key by the start of its id")
}

func TestAskingForDroppedCountsAsUse(t *testing.T) {
	key := NewKey(ID{1}, [Size]byte{})
	require.False(t, WasUsed(key))
	require.False(t, key.Dropped())
	require.True(t, WasUsed(key))
	require.False(t, WasUsed(key))
}

func TestMemoryTellsAnOutageFromAnErasure(t *testing.T) {
	var store Memory
	ctx := t.Context()
	id, err := store.Create(ctx, "orders")
	require.NoError(t, err)
	before := store.Cached(id)

	store.Fail(ErrUnreachable)
	require.True(t, before.Dropped())
	require.Nil(t, store.Cached(id))
	require.ErrorIs(t, store.Destroy(ctx, id), ErrUnreachable)
	store.Fail(nil)
	after, err := store.Key(ctx, id)
	require.NoError(t, err)
	require.Equal(t, before.Secret(), after.Secret())

	require.NoError(t, store.Destroy(ctx, id))
	require.True(t, after.Dropped())
	_, err = store.Key(ctx, id)
	require.ErrorIs(t, err, ErrErased)
	require.ErrorIs(t, err, ErrMissing)
	_, err = store.Key(ctx, NewID())
	require.ErrorIs(t, err, ErrMissing)
	require.NotErrorIs(t, err, ErrErased)
}
