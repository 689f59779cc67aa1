package api

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

var (
	scope   = PrefixScope{Cluster: fragment.ClusterID{1, 2, 3}, Incarnation: 1, Prefix: "account/"}
	between = PrefixPosition{From: PrefixPoint{Epoch: 9, Open: []ChainEnd{{7, 1200}, {9, 1}}, Log: 30000, Base: 29000}}
	inside  = PrefixPosition{From: between.From, To: PrefixPoint{Epoch: 10, Open: []ChainEnd{{10, 70}}, Log: 30100, Base: 30100}, Log: 17, LSN: 5, NeededFrom: 9}
	passed  = PrefixPosition{From: between.From, Passed: map[fragment.LogID]fragment.LSN{17: 11, 300: 70000}}
)

// Users store positions, so these texts must keep their meaning.
func TestPositionsAreStable(t *testing.T) {
	for text, p := range map[string]PrefixPosition{
		"AdylopsIAc688eDv2_dkAAAAAOWmeuk":                              {},
		"AdylopsIAc688eDv2_dkCbDqAcjiAQIHsAkCAQwfN6g":                  between,
		"AdylopsIAc688eDv2_dkCbDqAcjiAQIHsAkCAQqU6wGU6wEBCkYRBQmc7WHK": inside,
		"AtylopsIAc688eDv2_dkAhELmwLwogQJsOoByOIBAgewCQIBjT0KVQ":       passed,
	} {
		require.Equal(t, text, scope.Encode(p))
		decoded, err := scope.Decode(text)
		require.NoError(t, err)
		require.Equal(t, p, decoded)
	}
}

func TestPositionOfAnotherScopeIsRefused(t *testing.T) {
	for want, other := range map[string]PrefixScope{
		"another cluster":     {Cluster: fragment.ClusterID{4}, Incarnation: 1, Prefix: "account/"},
		"another incarnation": {Cluster: scope.Cluster, Incarnation: 2, Prefix: "account/"},
		"another prefix":      {Cluster: scope.Cluster, Incarnation: 1, Prefix: "account"},
	} {
		_, err := scope.Decode(other.Encode(inside))
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, want)
	}
}

func TestChangedPositionIsRefused(t *testing.T) {
	text := scope.Encode(inside)
	changed := []string{text + "A", strings.Repeat("A", 1<<20), "17"}
	for i := range text {
		changed = append(changed, text[:i], text[:i]+string(text[i]^1)+text[i+1:])
	}
	for _, text := range changed {
		_, err := scope.Decode(text)
		require.ErrorContains(t, err, "is not a position", "%.100s", text)
	}
}

func withChecksum(b []byte) string {
	return base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint32(b, fragment.Checksum(b)))
}

func TestMalformedPositionWithAChecksumIsRefused(t *testing.T) {
	cluster, prefix := scope.ids()
	for _, numbers := range [][]uint64{{}, {5, 1, 1, 1 << 60}, {5, 1, 1, 1, 6, 1}, {5, 1, 1, 2, 1, 1, 0, 1}, {5, 1, 1, 0, 5, 1, 1, 0, 0, 0, 0}} {
		_, err := scope.Decode(withChecksum(appendNumbers(appendNumbers(nil, positionVersion, cluster, 1, prefix), numbers...)))
		require.ErrorContains(t, err, "is not a position", "%v", numbers)
	}
	_, err := scope.Decode(withChecksum([]byte{passedVersion + 1}))
	require.ErrorContains(t, err, "upgrade the node")
}

func TestCheckPrefix(t *testing.T) {
	for _, prefix := range []string{"", "a", "account/", "a/.", "topic~", "topic~1", strings.Repeat("a", 255)} {
		require.NoError(t, CheckPrefix(prefix), prefix)
	}
	for _, prefix := range []string{"$", "/", "a//", "account/*", "a b", strings.Repeat("a", 256)} {
		require.ErrorIs(t, CheckPrefix(prefix), ErrInvalid, prefix)
	}
}
