package secret

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRedact(t *testing.T) {
	const header, claims = "eyJhbGciOiJSUzI1NiJ9", "eyJzdWIiOiJhcHAifQ"
	a, b := New(), New()
	require.NotEqual(t, a, b)
	for text, want := range map[string]string{
		`token "` + a + `", or ` + b:             `token "wpd_REDACTED", or wpd_REDACTED`,
		"Bearer " + header + "." + claims + ".s": "Bearer JWT_REDACTED",
		header + "." + claims[:5] + "…":          "JWT_REDACTED…",
		"wpd_append_bytes_total":                 "wpd_append_bytes_total",
		"eyJ.eyJ":                                "eyJ.eyJ",
	} {
		require.Equal(t, want, Redact(text))
	}
}

// The metadata store the hash, so it must not change.
func TestHashIsSHA256(t *testing.T) {
	require.Equal(t, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad", hex.EncodeToString([]byte(Hash("abc"))))
}
