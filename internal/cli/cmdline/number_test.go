package cmdline

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWholeNumber(t *testing.T) {
	for in, want := range map[string]string{
		"0": "0", "010": "10", "0000000100": "100", "089": "89", "-010": "-10", "+7": "7", " 7 ": "7", "8.0": "8",
		"1,000": "1000", "1_000": "1000", "1e+06": "1000000", "18446744073709551615": "18446744073709551615",
	} {
		got, err := WholeNumber(in)
		require.NoError(t, err, in)
		require.Equal(t, want, got, in)
	}
	for _, in := range []string{"", "0x10", "0o10", "0b10", "1,5", "0,500", "1,0000", ",1", "1.5", "1.000", "1/1", "1e999999999", "NaN", "Inf", "２"} {
		_, err := WholeNumber(in)
		require.Error(t, err, in)
	}
}
