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
	inside  = PrefixPosition{From: between.From, To: PrefixPoint{Epoch: 10, Open: []ChainEnd{{10, 70}}, Log: 30100, Base: 30100}, Log: 17, LogProgress: LogProgress{LSN: 5, NeededFrom: 9}}
	exact   = PrefixPosition{
		From: PrefixPoint{Epoch: 9, Open: []ChainEnd{{9, 1}}, Log: 30000, Base: 29000, History: 1 << 39, Deleted: 7},
		Next: map[fragment.LogID]fragment.LSN{5: 2, 29999: 1 << 33}, Passed: map[fragment.LogID]fragment.LSN{17: 11, 300: 70000}, FirstPass: true,
	}
	searching = PrefixPosition{
		From: between.From, To: exact.From, Log: 17, Inexact: true, LogProgress: LogProgress{Repeats: true, Search: MarkerSearch{Next: 90, Start: 4}},
	}
)

// Users store positions, so these texts must keep their meaning.
func TestPositionsAreStable(t *testing.T) {
	for text, p := range map[string]PrefixPosition{
		"AdylopsIAc688eDv2_dkAAAAAOWmeuk":                              {},
		"AdylopsIAc688eDv2_dkCbDqAcjiAQIHsAkCAQwfN6g":                  between,
		"AdylopsIAc688eDv2_dkCbDqAcjiAQIHsAkCAQqU6wGU6wEBCkYRBQmc7WHK": inside,
	} {
		require.Equal(t, text, scope.Encode(p))
		decoded, err := scope.Decode(text)
		require.NoError(t, err)
		p.Inexact, p.FirstPass, p.Repeats = true, p.From.Epoch == 0, p.LSN != 0
		require.Equal(t, p, decoded)
	}
	scope := scope
	scope.Level = LevelExactPositions
	for text, p := range map[string]PrefixPosition{
		"AtylopsIAc688eDv2_dkAgIFAqrqAYCAgIAgAhELmwLwogSAgICAgBAHCbDqAcjiAQEJAVdTFRY":     exact,
		"AtylopsIAc688eDv2_dkBQAAAAAJsOoByOIBAgewCQIBgICAgIAQBwmw6gHI4gEBCQERAABaBAOX_wI": searching,
	} {
		require.Equal(t, text, scope.Encode(p))
		decoded, err := scope.Decode(text)
		require.NoError(t, err)
		require.Equal(t, p, decoded)
	}
}

func TestPositionThatWouldListTooManyLogsIsInexact(t *testing.T) {
	scope := scope
	scope.Level = LevelExactPositions
	p := PrefixPosition{From: exact.From, Next: map[fragment.LogID]fragment.LSN{}}
	for id := range fragment.LogID(PrefixNextMax) {
		p.Next[30*(id+1)] = 2_000_000
	}
	require.Less(t, len(scope.Encode(p)), 6000)
	decoded, err := scope.Decode(scope.Encode(p))
	require.NoError(t, err)
	require.Equal(t, p, decoded)

	p.Next[1] = 1
	decoded, err = scope.Decode(scope.Encode(p))
	require.NoError(t, err)
	require.Equal(t, PrefixPosition{From: exact.From, Inexact: true}, decoded)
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
		_, err := scope.Decode(withChecksum(appendNumbers(appendNumbers(nil, inexactVersion, cluster, 1, prefix), numbers...)))
		require.ErrorContains(t, err, "is not a position", "%v", numbers)
	}
	_, err := scope.Decode(withChecksum([]byte{exactVersion + 1}))
	require.ErrorContains(t, err, "upgrade the node")
}

func TestCheckPrefix(t *testing.T) {
	for _, prefix := range []string{"", "a", "account/", "a/.", "topic~", "topic~1", "user:ann+1@1", strings.Repeat("a", 255)} {
		require.NoError(t, CheckPrefix(prefix), prefix)
	}
	for _, prefix := range []string{"$", "/", "a//", "account/*", "a b", strings.Repeat("a", 256)} {
		require.ErrorIs(t, CheckPrefix(prefix), ErrInvalid, prefix)
	}
}
